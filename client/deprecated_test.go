//lint:file-ignore SA1019 This file tests the deprecated names.

package client

import (
	"reflect"
	"testing"
	"time"
)

func TestDeprecatedOptionsMatchTheirReplacements(t *testing.T) {
	key, now := []byte("k"), time.Now()
	for i, pair := range [][2]any{
		{[]From{Start(), End(), At(now), Cursor("c")}, []From{FromStart(), FromEnd(), FromTime(now), FromCursor("c")}},
		{[]FilterOption{Key(key), KeyPrefix(key)}, []FilterOption{FilterKey(key), FilterKeyPrefix(key)}},
		{[]Overflow{Block, DropOldest, DropNewest, Disconnect}, []Overflow{0, 1, 2, 3}},
		{[]any{MaxWait, MaxWaiting}, []any{5 * time.Minute, 10_000}},
		{
			applyOptions(Linger(1), BatchBytes(2), BatchRecords(3), MaxInFlight(4), MaxBuffered(5), WithCompression(CompressionS2)),
			producerConfig{linger: 1, batchBytes: 2, batchRecords: 3, maxInFlight: 4, fixedInFlight: true, maxBuffered: 5, compression: CompressionS2},
		},
		{applyOptions(Session(1), BeginAt(End()), PollWait(2)), memberConfig{session: 1, from: FromEnd(), wait: 2}},
		{applyOptions(Lease(1), WaitFor(2), Workers(3)), claim{lease: 1, wait: 2, workers: 3}},
		{applyOptions(Internal()), listConfig{internal: true}},
		{applyOptions(Wait(1).setFetch, MaxRecords(2).setFetch, MaxBytes(3).setFetch), fetchConfig{wait: 1, maxRecords: 2, maxBytes: 3}},
		{
			applyOptions(Window(1, 2).setSubscribe, WithOverflow(DropNewest).setSubscribe, Waiting(3).setSubscribe),
			subscribeConfig{records: 1, bytes: 2, overflow: OverflowDropNewest, queueRecords: 3},
		},
	} {
		if !reflect.DeepEqual(pair[0], pair[1]) {
			t.Errorf("case %d: got %+v, want %+v", i, pair[0], pair[1])
		}
	}
}

func applyOptions[C any, O ~func(*C)](opts ...O) (cfg C) {
	for _, o := range opts {
		o(&cfg)
	}
	return cfg
}
