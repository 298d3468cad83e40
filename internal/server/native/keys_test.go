package native

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestWriteKeyDecoderResetsBetweenRequests(t *testing.T) {
	var memory writeKeyDecoder
	var keys []string
	var kept [][]byte
	for _, sent := range []*quirev1.WriteKeyRequest{
		{Topic: "a", Key: []byte("one"), IfAbsent: true, Number: &quirev1.WriteNumber{Producer: make([]byte, 16), Sequence: 2, Floor: 1}},
		{Topic: "b", Key: []byte("two"), Number: &quirev1.WriteNumber{Sequence: 1}},
		{Topic: "c"},
	} {
		message, _ := sent.MarshalVT()
		got, err := memory.read(wire.Frame{Message: message})
		if err != nil || !proto.Equal(got, sent) {
			t.Fatalf("got %v, %v; want %v", got, err, sent)
		}
		keys, kept = append(keys, string(got.Key)), append(kept, got.Key)
	}
	for i, key := range keys {
		if string(kept[i]) != key {
			t.Errorf("retained key changed from %s to %s", key, kept[i])
		}
	}
}
