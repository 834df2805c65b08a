# Describes the routes of gateway.yaml as Swagger 2.0. tools/openapi turns the result into the published OpenAPI 3
# document. grpc-gateway's protoc-gen-openapiv3 is not used, because it cannot read gateway.yaml.
version: v2
plugins:
  - local: protoc-gen-openapiv2
    strategy: all
    out: bin/openapi
    opt:
      - grpc_api_configuration=rpc/proto/gateway.yaml
      - allow_merge=true
      - merge_file_name=api
      - json_names_for_fields=false
      - openapi_naming_strategy=simple
      - simple_operation_ids=true
      - preserve_rpc_order=true
      - disable_default_errors=true
