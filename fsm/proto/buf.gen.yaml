version: v2
plugins:
  - local: protoc-gen-go
    out: .
    opt: module=github.com/seatkeeper/seatkeeper
  - local: protoc-gen-go-vtproto
    out: .
    opt:
      - module=github.com/seatkeeper/seatkeeper
      - features=marshal_strict+unmarshal+size+pool
      # Pool the messages used to decode checkouts, renewals and check-ins, to avoid allocations.
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.Entry
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.Command
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.Checkout
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.Renew
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.CheckIn
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.RenewMany
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.RenewAt
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.SessionRef
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.Principal
      # Also pool the records that a snapshot can contain millions of.
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.SessionRecord
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.DoneRecord
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.GroupRecord
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.LeaseRecord
      - pool=github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1.Ref
