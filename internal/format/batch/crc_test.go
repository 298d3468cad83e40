package batch

import (
	"bytes"
	"testing"
)

// Rewriting the producer fields keeps a valid batch valid and a corrupt batch corrupt, at any size.
func TestProducerRewriteUpdatesChecksum(t *testing.T) {
	for _, size := range []int{0, 1, 7, 100, 4096, 1 << 20} {
		p := Producer{Session: 1, First: 9, Floor: 3, Prev: 8}
		b := NewBuilder(Options{Producer: &p})
		if err := b.Add(&Record{Kind: Value, Value: make([]byte, size), Sequence: 9}); err != nil {
			t.Fatal(err)
		}
		whole := b.Finish()
		p.Session, p.Floor, p.ID[3] = 77, 5, 1
		if err := p.Rewrite(whole); err != nil {
			t.Fatal(err)
		}
		if _, err := Check(whole); err != nil {
			t.Errorf("%d bytes: %v", size, err)
		}
		if got, err := ProducerOf(whole); err != nil || got != p {
			t.Errorf("%d bytes: %+v, %v", size, got, err)
		}
		damaged := bytes.Clone(whole)
		damaged[len(damaged)-1] ^= 1
		p.Session++
		if err := p.Rewrite(damaged); err != nil {
			t.Fatal(err)
		}
		if _, err := Check(damaged); err == nil {
			t.Errorf("%d bytes: rewriting the producer fields hid payload corruption", size)
		}
	}
}
