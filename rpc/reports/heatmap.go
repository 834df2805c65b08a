package reports

import (
	"context"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Heatmap implements pb.HistoryServer.
func (s *Service) Heatmap(ctx context.Context, req *pb.HeatmapRequest) (*pb.HeatmapResponse, error) {
	q, err := historyQuery(req)
	if err != nil {
		return nil, err
	}
	zone, err := loadZone(req.GetZone())
	if err != nil {
		return nil, err
	}
	q.Parts = []hv1.Part{hv1.Part_PART_TIMELINE}
	q.Scope = history.EachTenant
	if q.Tenant == "" {
		q.Scope = history.AllTenants
	}
	var week [7 * 24]struct {
		step
		known int64
	}
	answer := &pb.HeatmapResponse{}
	used := false
	err = s.read(ctx, &s.historySlots, req.GetTenant(), func(r reader) error {
		c, err := r.Summarize(q, func(p *history.Piece) error {
			lines := p.Series[hv1.Part_PART_TIMELINE]
			for _, l := range lines {
				used = used || l.Timeline.Peaks != nil // the days before the first use would lower the means
			}
			for i, from := range p.Edges[:len(p.Edges)-1] {
				t := from.Time().In(zone)
				hour := &week[daysSinceMonday(t)*24+t.Hour()]
				if used {
					hour.known += p.Known(from, p.Edges[i+1])
				}
				for _, l := range lines {
					hour.peak = max(hour.peak, at(l.Timeline.Peaks, i))
					hour.charged += at(l.Timeline.Charged, i)
					hour.denials += at(l.Timeline.Denials, i)
				}
			}
			return nil
		})
		answer.Coverage, answer.Truncated = r.coverage(c, q.To)
		return err
	})
	for i, hour := range week {
		answer.Cells = append(answer.Cells, &pb.HeatmapCell{Weekday: uint32(i/24 + 1), Hour: uint32(i % 24),
			Mean: float64(hour.charged) / float64(max(hour.known, 1)), Peak: int32(hour.peak), Denials: uint32(hour.denials)})
	}
	return answer, err
}
