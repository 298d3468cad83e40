package batch

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

func brokerTimeGolden(t testing.TB) []byte {
	builder := NewBuilder(Options{BrokerTime: true, Producer: new(KafkaMark{WantsTime: true}.Producer())})
	for i := range uint64(2) {
		if err := builder.Add(&Record{Sequence: i + 1, Value: []byte("timed")}); err != nil {
			t.Fatal(err)
		}
	}
	b := builder.Finish()
	SetTime(b, t0+999)
	goldenStamp.Apply(b)
	return b
}

func TestBrokerTimeMatchesGoldenFile(t *testing.T) {
	const file = "testdata/v2-broker-time.batch"
	b := brokerTimeGolden(t)
	want, err := os.ReadFile(file)
	if err != nil && *addGolden {
		want, err = b, os.WriteFile(file, b, 0o644)
	}
	if err != nil || !bytes.Equal(b, want) || viewsOf(t, b)[1].Time != t0 {
		t.Errorf("got %q, want %q: %v", b, want, err)
	}
	if _, err := Validate(b, Limits{}); !errors.Is(err, ErrVersion) {
		t.Errorf("from a native producer: %v", err)
	}
}

func TestSetTimeKeepsDamageDetectable(t *testing.T) {
	b := brokerTimeGolden(t)
	b[len(b)-1] ^= 1
	SetTime(b, t0+5000)
	if _, err := Check(b); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}
