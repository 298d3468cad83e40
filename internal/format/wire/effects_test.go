package wire

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func unlimited(int) error { return nil }

func TestEffectsPayloadRoundTrips(t *testing.T) {
	want := &quirev1.CommitRequest{
		Targets: []*quirev1.Target{{Topic: "a"}, {Topic: "b"}},
		Effects: []*quirev1.Effect{{Kind: quirev1.Effect_KIND_APPEND}, {Kind: quirev1.Effect_KIND_ADD, Target: 1, Key: []byte{}, Delta: -1}},
	}
	var payload []byte
	for i, e := range want.Effects {
		payload = AppendEffect(AppendTarget(payload, want.Targets[i].Topic), e)
	}
	got := &quirev1.CommitRequest{}
	if err := DecodeEffects(got, payload, unlimited); err != nil || !proto.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestDecodeEffectsChecksLimitsBeforeDecoding(t *testing.T) {
	receipts, _ := (&quirev1.CommitRequest{Receipts: []string{"r"}}).MarshalVT()
	headers := &quirev1.Effect{}
	SetRecord(headers, &record.Record{Headers: make([]record.Header, record.MaxHeaders+1)})
	for name, c := range map[string]struct {
		payload []byte
		want    status.Code
	}{
		"effects":     {bytes.Repeat(AppendEffect(nil, &quirev1.Effect{}), MaxTxEffects+1), status.BatchTooLarge},
		"topics":      {bytes.Repeat(AppendTarget(nil, "a"), MaxTxTopics+1), status.BatchTooLarge},
		"bytes":       {AppendEffect(nil, &quirev1.Effect{Value: make([]byte, MaxTxBytes)}), status.BatchTooLarge},
		"headers":     {AppendEffect(nil, headers), status.RecordTooLarge},
		"other field": {receipts, status.InvalidArgument},
		"truncated":   {AppendTarget(nil, "orders")[:4], status.InvalidArgument},
	} {
		var req quirev1.CommitRequest
		if err := DecodeEffects(&req, c.payload, unlimited); status.CodeOf(err) != c.want || req.SizeVT() > 0 {
			t.Errorf("%s: got %v and %d decoded bytes, want %s and none", name, err, req.SizeVT(), c.want)
		}
	}
}

// FuzzDecodeEffects checks that an accepted payload sets only targets and effects, within the limits.
func FuzzDecodeEffects(f *testing.F) {
	e := &quirev1.Effect{IfVersion: "v"}
	SetRecord(e, &record.Record{Key: []byte("k"), Value: []byte("v"), Headers: []record.Header{{Key: "h"}}})
	f.Add(AppendEffect(AppendTarget(nil, "orders"), e))
	f.Fuzz(func(t *testing.T, payload []byte) {
		var req quirev1.CommitRequest
		if DecodeEffects(&req, payload, unlimited) != nil {
			return
		}
		for _, e := range req.Effects {
			if len(e.Headers) > record.MaxHeaders {
				t.Errorf("accepted %d headers", len(e.Headers))
			}
		}
		if err := CheckTxSize(0, len(req.Effects), len(req.Targets)); err != nil {
			t.Error(err)
		}
		if req.Targets, req.Effects = nil, nil; req.SizeVT() > 0 {
			t.Errorf("the payload set other fields: %v", &req)
		}
	})
}
