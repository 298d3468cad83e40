package kv

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
)

var lookups = []Lookup{
	{Key: []byte("a"), Value: cache.Value{Found: true, Version: keyindex.Version{Epoch: 2, Offset: 7}, Bytes: []byte("one"), Expiry: 9, Written: 5}},
	{Key: []byte{}, NoValue: true},
	{Key: []byte("sum"), Value: cache.Value{Found: true, Sum: -3}},
	{Key: []byte("b"), Value: cache.Value{Found: true, Bytes: []byte("two")}},
}

func readMessages(t testing.TB) (request []byte, response peer.Message) {
	var req peerpb.ReadKeysRequest
	for i := range lookups {
		addKey(&req, &lookups[i])
	}
	request, err := req.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	res, payload := encodeReadResults(lookups)
	body, err := res.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return request, peer.Message{Body: body, Payload: payload}
}

func TestReadMessagesRoundTrip(t *testing.T) {
	request, response := readMessages(t)
	got, err := decodeReadRequest(request, new(peerpb.ReadKeysRequest))
	if err != nil {
		t.Fatal(err)
	}
	var results readResults
	if err := results.decode(&response); err != nil {
		t.Fatal(err)
	}
	for i := 0; results.left() > 0; i++ {
		got[i].Value = results.next()
	}
	if diff := cmp.Diff(lookups, got, cmpopts.EquateEmpty()); diff != "" {
		t.Error(diff)
	}
}

func TestReadResponseWithDamagedValueIsRejected(t *testing.T) {
	_, response := readMessages(t)
	response.Payload[0] ^= 1
	if err := new(readResults).decode(&response); err == nil {
		t.Error("decode accepted a damaged value")
	}
}

// FuzzReadMessages checks that messages that pass validation can be used without a panic.
func FuzzReadMessages(f *testing.F) {
	request, response := readMessages(f)
	f.Add(request, []byte{})
	f.Add(response.Body, response.Payload)
	f.Fuzz(func(_ *testing.T, body, payload []byte) {
		_, _ = decodeReadRequest(body, new(peerpb.ReadKeysRequest))
		var results readResults
		for err := results.decode(&peer.Message{Body: body, Payload: payload}); err == nil && results.left() > 0; {
			results.next()
		}
	})
}
