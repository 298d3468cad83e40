package txn

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/quirelog/quire/internal/state/outbox"
)

func FuzzTransactionInput(f *testing.F) {
	f.Add(append(make([]byte, 8), 1, 2, 3))
	f.Fuzz(func(t *testing.T, b []byte) {
		entry := &outbox.Entry{Input: b}
		messageInput(entry)
		if digest, input := SplitInput(entry); len(b) >= 8 && !bytes.Equal(append(binary.LittleEndian.AppendUint64(nil, digest), input...), b) {
			t.Errorf("input %x splits into %x and %x", b, digest, input)
		}
	})
}
