package rpc

import (
	"context"
	"errors"
	"net/http"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
)

// livez responds with 200 as long as the process is running, even if there is no leader.
func (s *Server) livez(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write([]byte("ok\n"))
}

// readyz responds with 200 if the node knows a leader and has applied at least one log entry.
func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if err := s.notReady(); err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = w.Write([]byte("not ready: " + err.Error() + "\n"))
		return
	}
	_, _ = w.Write([]byte("ok\n"))
}

func (s *Server) notReady() error {
	select {
	case <-s.stopping:
		return errors.New("the node is stopping")
	default:
	}
	if lost := s.cfg.Node.LostData(); lost != nil {
		return lost
	}
	if _, ok := s.cfg.Node.Leader(); !ok {
		return errors.New("no leader is known")
	}
	if s.cfg.Node.ReadStale(func(*lease.Ledger) {}).AppliedIndex == 0 {
		return errors.New("the node has not applied any log entries yet")
	}
	return nil
}

// sysHealthBody uses the field names of Vault's /v1/sys/health where they apply.
type sysHealthBody struct {
	Initialized   bool   `json:"initialized"`
	Standby       bool   `json:"standby"`
	Leader        string `json:"leader"`
	LeaderAddress string `json:"leader_address"`
	Node          string `json:"node"`
	ClusterID     string `json:"cluster_id"`
	Version       string `json:"version"`
	ServerTimeUTC int64  `json:"server_time_utc"`
}

// sysHealth responds with the status codes that load balancers configured for Vault expect. The status is 200 on the
// leader, 429 on a follower (200 with ?standbyok) and 503 if there is no leader.
func (s *Server) sysHealth(w http.ResponseWriter, r *http.Request) {
	node := s.cfg.Node
	st := node.ReadStale(func(*lease.Ledger) {})
	body := sysHealthBody{Initialized: st.AppliedIndex > 0, Standby: !node.Leading(), Node: node.ID(),
		ClusterID: st.ClusterID, Version: s.cfg.Version, ServerTimeUTC: time.Now().Unix()}
	epoch, known := node.Leader()
	if known {
		body.Leader, body.LeaderAddress = epoch.Node, epoch.APIAddress
	}
	code := http.StatusServiceUnavailable
	switch standbyOK := r.URL.Query()["standbyok"]; {
	case !body.Standby:
		code = http.StatusOK
	case known && len(standbyOK) > 0 && standbyOK[0] != "false":
		code = http.StatusOK
	case known:
		code = http.StatusTooManyRequests
	}
	text, _ := gateway.JsonCodec{}.Marshal(body)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(text)
}

// healthService implements the standard gRPC health service. The Watch method is not implemented, because keeping a stream
// open for each health checker costs more than polling. Clients treat a server without Watch as healthy.
type healthService struct {
	healthpb.UnimplementedHealthServer
	s *Server
}

func (h *healthService) Check(context.Context, *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	answer := &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}
	if h.s.notReady() != nil {
		answer.Status = healthpb.HealthCheckResponse_NOT_SERVING
	}
	return answer, nil
}
