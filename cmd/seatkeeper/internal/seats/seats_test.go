package seats

import (
	"testing"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestCheckoutPreviewErrorNamesTheFeatureOnlyOnce(t *testing.T) {
	for message, want := range map[string]string{
		"feature cad: not allowed":    "excluded: feature cad: not allowed",
		"ann may not use cad":         "excluded: ann may not use cad",
		"not allowed":                 "excluded: cad: not allowed",
		"feature cadkit: not allowed": "excluded: cad: feature cadkit: not allowed",
	} {
		err := previewVerdict(&pb.PreviewResponse{Items: []*pb.PreviewItem{{Feature: "cad", Reason: "excluded", Message: message}}})
		if err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
