package groups

import (
	"encoding/binary"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
)

// groupSplitKind is the key prefix of the state store entries that count a topic's automatic splits for consumer
// groups. The rest of the key is the topic's ID. The value is the count followed by the topic's name.
//
// The first release assigned each range to a single group member, so it split a topic when a group needed more ranges.
// Current brokers let members share a range, and only undo those splits: once a topic has had several ranges
// for Config.SparseFor, they merge two ranges and decrement the count. Merging stops at
// zero, so splits made for other reasons remain.
const groupSplitKind directory.Kind = 's'

// MergeSplits undoes splits that older brokers made for consumer groups. It merges one pair of ranges in
// each such topic. The sparse map records since when each topic has had too
// many ranges.
func (svc *Service) MergeSplits(sparse map[ident.TopicID]time.Time) error {
	if !svc.b.HasStateStore(statestore.Readers) {
		return nil
	}
	store, err := svc.dir.Main(svc.env.Ctx)
	if err != nil {
		return err
	}
	return store.Each(svc.env.Ctx, []byte{byte(groupSplitKind)}, func(v *kv.KeyValue) error {
		key, value := v.Key, v.Value
		id, in := ident.TopicID(key[1:]), varint.Scanner{Rest: value}
		splits := in.Uvarint()
		topic := string(in.Rest)
		if now, err := svc.b.TopicID(topic); err != nil || now != id || !store.Home(key).IsZero() {
			return nil
		}
		ranges, err := svc.b.Ranges(topic)
		switch since, is := sparse[id]; {
		case err != nil || ranges <= 1:
			delete(sparse, id)
			return err
		case !is:
			sparse[id] = time.Now()
			return nil
		case time.Since(since) < svc.cfg.SparseFor:
			return nil
		}
		if err := svc.b.MergeTopic(svc.env.Ctx, topic); err != nil {
			return err
		}
		svc.env.Log.Info("merged topic that was split for a consumer group", "topic", topic, "ranges", ranges-1)
		next := kv.Change{Key: key}
		if splits > 1 {
			next.Value = append(binary.AppendUvarint(nil, splits-1), topic...)
		}
		return store.Write(next)
	})
}
