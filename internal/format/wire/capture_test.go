package wire

import (
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestCaptureKeepsResponsesOfItsType(t *testing.T) {
	ctx, captured := Capture[*quirev1.WhoamiResponse](t.Context())
	first, second := &quirev1.WhoamiResponse{}, &quirev1.WhoamiResponse{}
	for _, m := range []Message{first, &quirev1.PingResponse{}, second} {
		Received(ctx, m)
		Received(t.Context(), m)
	}
	if captured.Last() != second {
		t.Error("Last did not return the newest response")
	}
	if got := captured.Take(); len(got) != 2 || got[0] != first || captured.Last() != nil {
		t.Errorf("took %v and left %v, want both responses and nothing", got, captured.Last())
	}
}
