package statestore_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/replication/leader"
)

// sizedKeys is a store that can only be scanned. It holds the size of each key's record.
type sizedKeys struct {
	statestore.Keys
	sizes    map[string]uint32
	down     bool
	failures atomic.Int32
}

func (k *sizedKeys) Page(_ context.Context, q kv.KeyScan) (page kv.KeyPage, err error) {
	if k.down {
		k.failures.Add(1)
		return page, leader.ErrNoLeader
	}
	for key, size := range k.sizes {
		if strings.HasPrefix(key, string(q.Prefix)) {
			page.Items = append(page.Items, kv.KeyValue{Key: []byte(key), Size: size})
		}
	}
	return page, nil
}

func TestMeterUsesLastSizesOfFailedStore(t *testing.T) {
	const topicCount, size = 40, 100
	names := append(statestore.StateTopics()[:3:3], statestore.SideStore(2))
	for _, failing := range names {
		keys, stores := map[string]*sizedKeys{}, statestore.Stores{}
		for _, name := range names {
			keys[name] = &sizedKeys{sizes: map[string]uint32{}}
			stores[name] = statestore.New(keys[name])
		}
		var topics []ident.TopicID
		for i := range topicCount {
			topics = append(topics, ident.TopicID{byte(i)})
		}
		// fill gives each topic one record of n bytes in each store.
		fill := func(n uint32) {
			for _, topic := range topics {
				key := append(statestore.StatePrefix(statestore.QueueKind, topic), "mail"...)
				keys[names[0]].sizes[string(key)] = n
				keys[names[1]].sizes[string(statestore.HostedKey(key))] = n
				keys[names[2]].sizes[string(statestore.HostedKey(key))] = n
				keys[names[3]].sizes[string(statestore.QueuePrefix(key))] = n
			}
		}
		var m statestore.Meter
		expect := func(when string, perTopic uint64) {
			t.Helper()
			got, err := m.Measure(t.Context(), stores, topics)
			if want := topicCount * perTopic; got != want || (err != nil) != keys[failing].down {
				t.Errorf("%s, %s: Measure = %d, %v, want %d", failing, when, got, err, want)
			}
		}
		fill(size)
		expect("before the failure", 4*size)
		fill(2 * size)
		keys[failing].down = true
		expect("during the failure", 3*2*size+size)
		if n := keys[failing].failures.Load(); n >= topicCount {
			t.Errorf("%s was asked %d times although it had failed", failing, n)
		}
		expect("later during the failure", 3*2*size+size)
		m.Forget(func(ident.TopicID) bool { return true })
		if failing == statestore.Readers {
			expect("without a directory or an earlier measurement", 0)
		} else {
			expect("without an earlier measurement", 3*2*size)
		}
		keys[failing].down = false
		expect("after the failure", 4*2*size)
	}
}
