package topics

import (
	"math"
	"reflect"
	"testing"

	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestForwardedKeyOpKeepsReleasedEncoding(t *testing.T) {
	type shared struct {
		delta, ttl int64
		conditions uint32
	}
	for _, c := range []struct {
		w    leader.KeyWrite
		want shared
	}{
		{leader.KeyWrite{Change: leader.KeyAdd, Delta: -3, Expiry: keyindex.Expiry{TTL: 9, Keep: true}}, shared{delta: -3, ttl: 9}},
		{leader.KeyWrite{Change: leader.KeyTouch, Delta: 2, Expiry: keyindex.Expiry{At: 7}, If: leader.IfEarlier}, shared{delta: 2, conditions: 16}},
		{leader.KeyWrite{Change: leader.KeySetRange, Offset: 4}, shared{delta: 4}},
		{leader.KeyWrite{Change: leader.KeyCheck, Claimant: 5, Condition: keyindex.Condition{IfAbsent: true, IfVersion: "v"}}, shared{delta: 5}},
		{leader.KeyWrite{Change: leader.KeyPut, Claimant: 6, WithNext: true}, shared{delta: 6}},
		{leader.KeyWrite{Change: leader.KeyDelete, Claimant: 7}, shared{delta: 7}},
		{leader.KeyWrite{DryRun: true, If: leader.IfExists}, shared{conditions: 33}},
		{leader.KeyWrite{Expiry: keyindex.Expiry{TTL: math.MaxInt64}}, shared{ttl: math.MaxInt64}},
	} {
		var m peerpb.WriteKeyRequest
		encodeKeyOp(&m, &c.w)
		if got := (shared{m.Delta, m.TtlUs, m.Conditions}); got != c.want {
			t.Errorf("%+v is encoded as %+v, want %+v", c.w, got, c.want)
		}
		if got := decodeKeyOp(&m, ""); !reflect.DeepEqual(got, c.w) {
			t.Errorf("%+v is decoded as %+v", c.w, got)
		}
	}
}
