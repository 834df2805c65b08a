# The parts of the OpenAPI document that do not come from the .proto files. "make gen" adds the routes of gateway.yaml,
# the roles of rpc/auth and the error responses of rpc/apierror.
#
# An operation's x-auth-rule is its key in auth.Rules. An operation without that key needs no access token.
openapi: 3.0.3
info:
  title: Seatkeeper
  version: v1
  description: |-
    The HTTP API of Seatkeeper, a highly available floating license server. Every node serves it.

    Field names are in snake_case, and 64-bit integers are decimal strings. The server refuses a request that has an
    unknown field. New releases can add response fields, and can add values to string fields such as `reason` and
    `state`, so clients must tolerate both.

    A follower normally forwards a request that needs the leader. It redirects with the status 307 if the request has
    the header `X-Seatkeeper-Forward: 0`, or if it comes directly from curl or Go's HTTP client without an access token.
servers:
  - url: ..
    description: The node that serves this document. The URL is relative, so it includes the subpath of a reverse proxy.
security:
  - bearer: []

# The order of the sections. A gRPC service takes its description from the .proto file.
tags:
  - name: Seats
  - name: Queue
  - name: Borrowing
  - name: Cluster
  - name: Policies
  - name: History
  - name: Tenants
  - name: Trust
  - name: Prices
  - name: DebugLogs
  - name: Mirrors
  - name: Notes
  - name: Access
  - name: SignIn
  - name: Membership
  - name: Operator
    description: Creates backups. Restoring a backup is possible only over gRPC.
  - name: Diagnosis
  - name: System
    description: >-
      Describes the node that receives the request. These routes ignore unknown query parameters, because load balancers
      and monitoring systems add their own.

paths:
  /.well-known/jwks.json:
    get:
      tags: [Borrowing]
      operationId: JsonWebKeys
      summary: Returns the public keys that verify borrow tokens, as a JSON Web Key Set.
      description: Any node can serve it. Query parameters are ignored.
      responses:
        "200":
          description: The key set.
          content:
            application/jwk-set+json:
              schema: {$ref: "#/components/schemas/JsonWebKeySet"}
  /v1/snapshot:
    get:
      tags: [Operator]
      operationId: SnapshotSave
      summary: Downloads a backup of the replicated state and the usage history.
      description: A backup contains the cluster's private keys. It ends with a checksum, so a truncated download cannot be restored.
      x-auth-rule: /seatkeeper.v1.Operator/SnapshotSave
      parameters:
        - $ref: "#/components/parameters/Forward"
      responses:
        "200":
          description: The backup file.
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
  /debug/pprof/{name}:
    get:
      tags: [Diagnosis]
      operationId: Profile
      summary: Returns a runtime profile of the node for `go tool pprof`.
      description: Unknown query parameters are ignored.
      x-auth-rule: /seatkeeper.v1.Diagnosis/Collect
      parameters:
        - name: name
          in: path
          required: true
          description: The kind of profile. "profile" is the CPU profile.
          schema: {type: string, enum: [heap, allocs, goroutine, mutex, block, profile]}
        - name: seconds
          in: query
          description: The duration of a CPU profile, from 1 to 60 seconds. The default is 10.
          schema: {type: integer, minimum: 1, maximum: 60}
      responses:
        "200":
          description: The profile.
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
  /livez:
    get:
      tags: [System]
      operationId: Live
      summary: Reports that the process is running, even if there is no leader.
      responses:
        "200":
          description: The process is running.
          content:
            text/plain:
              schema: {type: string}
  /readyz:
    get:
      tags: [System]
      operationId: Ready
      summary: Reports whether the node is ready to serve requests.
      responses:
        "200":
          description: The node knows a leader and has applied at least one log entry.
          content:
            text/plain:
              schema: {type: string}
        "503":
          description: The node is not ready. The body says why.
          content:
            text/plain:
              schema: {type: string}
  /v1/sys/health:
    get:
      tags: [System]
      operationId: Health
      summary: Reports whether the node is the leader, with the same status codes as Vault.
      parameters:
        - name: standbyok
          in: query
          description: If true, a follower responds with 200 instead of 429.
          schema: {type: boolean}
      responses:
        "200":
          description: The node is the leader, or it is a follower and `standbyok` is set.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeHealth"}
        "429":
          description: The node is a follower.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeHealth"}
        "503":
          description: No leader is known.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NodeHealth"}
  /metrics:
    get:
      tags: [System]
      operationId: Metrics
      summary: Returns the node's metrics for Prometheus.
      x-auth-rule: /metrics
      responses:
        "200":
          description: The metrics in the Prometheus text format.
          content:
            text/plain:
              schema: {type: string}
  /v1/openapi.json:
    get:
      tags: [System]
      operationId: OpenApi
      summary: Returns the OpenAPI document of the release that the node runs.
      responses:
        "200":
          description: An OpenAPI 3.0 document.
          content:
            application/json:
              schema: {type: object}
  /v1/sys/ticket-keys:
    post:
      tags: [System]
      operationId: ExchangeTicketKeys
      summary: Exchanges TLS session ticket keys between nodes.
      description: This route is internal, and its format can change. It refuses every caller that does not present the certificate of a node.
      x-internal: true
      responses:
        "200":
          description: The caller is a node of the cluster.
        "400": {$ref: "#/components/responses/BadRequest"}

components:
  securitySchemes:
    bearer:
      type: http
      scheme: bearer
      description: An access token, such as `seatkeeper token create` prints. It is not needed until authentication is enabled.
  parameters:
    Forward:
      name: X-Seatkeeper-Forward
      in: header
      description: What a follower does with a request that needs the leader. "1" forwards the request, and "0" redirects the client.
      schema: {type: string, enum: ["0", "1"]}
  # "make gen" appends the reasons of each status to its description, and adds the Problem body.
  responses:
    Accepted:
      description: The request is waiting in the queue. Repeat it to get the seats.
    TemporaryRedirect:
      description: The node is not the leader. Send the same request, with its access token, to the URL in `Location`.
      headers:
        Location:
          required: true
          description: The URL of the same route on the leader.
          schema: {type: string}
        X-Seatkeeper-Leader:
          required: true
          description: The server ID of the leader.
          schema: {type: string}
    BadRequest:
      description: The request is malformed.
    Unauthorized:
      description: The access token is missing or is not valid.
      headers:
        WWW-Authenticate:
          required: true
          description: The authentication scheme, which is `Bearer`.
          schema: {type: string}
    Forbidden:
      description: The access token, the license or the policy does not allow the request.
    NotFound:
      description: Something that the request names does not exist.
    Conflict:
      description: The request conflicts with the current state.
    RequestEntityTooLarge:
      description: The body is larger than 1 MiB.
    UnprocessableEntity:
      description: The request asks for more than the license or the policy allows.
    TooManyRequests:
      description: A limit has been reached. Try again later.
      headers:
        Retry-After:
          description: The time to wait before a retry, in seconds.
          schema: {type: integer}
    ServiceUnavailable:
      description: There is no leader, or it is unknown whether the request took effect.
      headers:
        Retry-After:
          description: The time to wait before a retry, in seconds.
          schema: {type: integer}
  schemas:
    Problem:
      type: object
      description: Problem is the body of an error response.
      required: [code, message, reason, final, retry_after_ms]
      properties:
        code: {type: string, description: 'The name of the gRPC status code, such as "RESOURCE_EXHAUSTED".'}
        message: {type: string, description: A message for people. Its wording may change.}
        reason: {type: string, description: 'A stable reason code, such as "no_seats". Programs should check this field.'}
        final:
          type: boolean
          description: True if repeating the request cannot succeed until something else changes, such as the license or the policy.
        retry_after_ms:
          type: integer
          format: int64
          description: How long to wait before retrying, in milliseconds. 0 means that the server has no recommendation.
        detail: {type: string, description: 'The cause, if the reason has several unrelated causes, such as "stale_mirror".'}
        rule: {type: string, description: 'The policy rule that caused the refusal, in words.'}
        position:
          type: integer
          format: int64
          description: The request's position in the wait queue, starting at 1. Set only for the reason "queued".
        session:
          description: The session that owns the queue entry. Set only for a checkout with the reason "queued".
          allOf:
            - $ref: "#/components/schemas/QueuedSession"
        ticket:
          type: string
          format: uint64
          pattern: "^[0-9]+$"
          description: The ticket of the request's queue entry, for use in `QueueLeave`. Omitted if the request has no entry.
    QueuedSession:
      type: object
      description: QueuedSession is the session of a checkout that is waiting in the queue.
      required: [id, heartbeat_ms]
      properties:
        id: {type: string, description: The session's ID (32 hexadecimal digits).}
        secret: {type: string, description: The session's secret.}
        heartbeat_ms: {type: integer, format: int64, description: "How often the client should repeat the checkout, in milliseconds."}
    NodeHealth:
      type: object
      description: NodeHealth describes a node and its view of the leader.
      required: [initialized, standby, leader, leader_address, node, cluster_id, version, server_time_utc]
      properties:
        initialized: {type: boolean, description: True if the node has applied at least one log entry.}
        standby: {type: boolean, description: True if the node is not the leader.}
        leader: {type: string, description: The server ID of the leader. Empty if no leader is known.}
        leader_address: {type: string, description: The API address of the leader. Empty if no leader is known.}
        node: {type: string, description: The node's server ID.}
        cluster_id: {type: string, description: The ID of the cluster.}
        version: {type: string, description: The version of Seatkeeper that the node runs.}
        server_time_utc: {type: integer, format: int64, description: "The node's wall clock, in seconds since the Unix epoch."}
    JsonWebKeySet:
      type: object
      description: JsonWebKeySet is a key set as defined in RFC 7517.
      required: [keys]
      properties:
        keys:
          type: array
          description: The public keys.
          items: {$ref: "#/components/schemas/JsonWebKey"}
    JsonWebKey:
      type: object
      description: JsonWebKey is an Ed25519 public key as defined in RFC 8037.
      required: [kty, crv, kid, use, alg, x]
      properties:
        kty: {type: string, description: 'The key type, which is "OKP".'}
        crv: {type: string, description: 'The curve, which is "Ed25519".'}
        kid: {type: string, description: 'The key ID, which a borrow token names in its "kid" header.'}
        use: {type: string, description: 'The purpose of the key, which is "sig".'}
        alg: {type: string, description: The signature algorithm.}
        x: {type: string, description: "The public key, in base64url."}
