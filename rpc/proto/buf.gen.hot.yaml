version: v2
plugins:
  - local: protoc-gen-go-vtproto
    out: .
    opt:
      - module=github.com/seatkeeper/seatkeeper
      - features=marshal_strict+unmarshal+size+pool
      # These messages are pooled, because a pipeline reuses them for every call and response.
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.PipelineRequest
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.PipelineCall
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.CheckoutRequest
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.CheckinRequest
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.RenewRequest
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.RenewBatchRequest
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.PipelineResponse
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.PipelineAnswer
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.CheckoutResponse
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.CheckinResponse
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.RenewResponse
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.RenewBatchResponse
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.Session
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.Lease
      - pool=github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1.ReleasedLease
