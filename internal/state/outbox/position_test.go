package outbox

import (
	"encoding/hex"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

func TestPlacedEffectEncodingIsStable(t *testing.T) {
	const golden = "898001016b0176ac02"
	stored := appendEffect(nil, &Effect{Kind: Append, Key: []byte("k"), Value: []byte("v"), Placed: true, Position: 300})
	in := varint.Scanner{Rest: stored}
	e := takeEffect(&in, Target{})
	if got := hex.EncodeToString(stored); got != golden || in.Bad || positionOf(ident.TopicID{}, &Item{Effect: &e}) != 300 {
		t.Errorf("encoded as %s, want %s; decoded as %+v", got, golden, e)
	}
}
