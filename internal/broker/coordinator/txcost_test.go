package coordinator_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// BenchmarkCommitCost measures a broker's work for claiming 100 jobs and committing them with a put, an add and an append
// each. It uses no disk and no network.
func BenchmarkCommitCost(b *testing.B) {
	d := openWith(b, vfs.NewMem(), 0, coordinator.Config{})
	m := &quirev1.CommitRequest{Topic: "t", Queue: "q"}
	for _, typ := range []catalog.TopicType{catalog.Cache, catalog.Counter, catalog.Log} {
		if _, err := d.node.Tenants.CreateTopic(b.Context(), typ.String(), typ, nil); err != nil {
			b.Fatal(err)
		}
		m.Targets = append(m.Targets, &quirev1.Target{Topic: typ.String()})
	}
	d.create("t")
	d.backlog(100*b.N, 1000)
	for i := range 100 {
		key := fmt.Append(nil, "order", i)
		m.Effects = append(m.Effects,
			&quirev1.Effect{Kind: quirev1.Effect_KIND_PUT, Key: key, Value: []byte("paid")},
			&quirev1.Effect{Kind: quirev1.Effect_KIND_ADD, Target: 1, Key: []byte("total"), Delta: 1},
			&quirev1.Effect{Kind: quirev1.Effect_KIND_APPEND, Target: 2, Key: key, Value: make([]byte, 256)})
	}
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		m.Receipts = m.Receipts[:0]
		for _, job := range d.await(100) {
			m.Receipts = append(m.Receipts, job.Receipt)
		}
		ask[*quirev1.CommitResponse](d, wire.TypeCommitRequest, m)
	}
}
