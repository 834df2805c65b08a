version: v2
modules:
  - path: rpc/proto
  - path: fsm/proto
lint:
  use: [STANDARD]
  except:
    # Names are the surface: "Seats" and "Cluster", answers without a wrapper.
    - SERVICE_SUFFIX
  ignore_only:
    # The preview of a change has the request and the response of that change.
    RPC_REQUEST_RESPONSE_UNIQUE: &previews
      - rpc/proto/seatkeeper/v1/access.proto
      - rpc/proto/seatkeeper/v1/prices.proto
      - rpc/proto/seatkeeper/v1/seatkeeper.proto
      - rpc/proto/seatkeeper/v1/trust.proto
    RPC_REQUEST_STANDARD_NAME: *previews
    RPC_RESPONSE_STANDARD_NAME: *previews
breaking:
  use: [WIRE_JSON]
