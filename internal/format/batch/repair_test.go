package batch

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestSingleBitFlipIsRepaired(t *testing.T) {
	b := NewBuilder(Options{})
	for range 20 {
		if err := b.Add(&Record{Kind: Value, Key: []byte("key"), Value: bytes.Repeat([]byte("value"), 50)}); err != nil {
			t.Fatal(err)
		}
	}
	whole := b.Finish()
	Stamp{Epoch: 1, Base: 7, Chain: 5, AppendTime: 9}.Apply(whole)
	random := rand.New(rand.NewPCG(1, 2))
	for at := range whole {
		if at > 2*HeaderSize && at < len(whole)-4 && random.IntN(50) > 0 {
			continue
		}
		damaged := append(bytes.Clone(whole), "what is behind it"...)
		damaged[at] ^= 1 << random.IntN(8)
		found, ok := RepairBitFlip(damaged)
		if !ok || found != at || !bytes.Equal(damaged[:len(whole)], whole) {
			t.Fatalf("byte %d: found %d, %v", at, found, ok)
		}
	}
	damaged := bytes.Clone(whole)
	damaged[len(whole)-3] ^= 5
	damaged[len(whole)-300] ^= 1
	before := bytes.Clone(damaged)
	if _, ok := RepairBitFlip(damaged); ok || !bytes.Equal(damaged, before) {
		t.Error("three flipped bits were repaired as a single flip")
	}
}
