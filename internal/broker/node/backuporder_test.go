//go:build ci

package node_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// The client of release 7867cce knows eight state stores. Its requests must make it copy all stores once, and before
// the topics.
func TestReleasedBackupCopiesAllStateStoresFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, stores := open(t, vfs.NewMem()), statestore.StateTopics()
		create(t, b, "Orders", nil) // sorts before the internal topics
		// Store 7 is missing, as it may be in a cluster with few groups and queues.
		want := []string{stores[0], stores[3], stores[63], stores[8], statestore.Schedule, statestore.Dead, "Orders"}
		for _, name := range want[:len(want)-1] {
			if _, err := b.Host.StateStore(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		unpacker, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
		if err != nil {
			t.Fatal(err)
		}
		defer unpacker.Close()
		session := b.Backups.NewSession()
		request := func(q *quirev1.BackupCatalogRequest) (names []string) {
			answer, err := session.BackupCatalog(t.Context(), q)
			for i := 0; err == nil && i < len(answer.Chunks); i++ {
				answer.Chunks[i], err = unpacker.DecodeAll(answer.Chunks[i], nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			state, err := archive.LoadState(answer.Chunks)
			if err != nil {
				t.Fatal(err)
			}
			for topic := range state.After(catalog.Name{}) {
				names = append(names, topic.Name.Short())
				_, err := session.BackupRecords(t.Context(), &quirev1.BackupRecordsRequest{
					Topic: topic.ID[:], Log: uint64(topic.Ranges[0].ID), File: uint64(topic.Ranges[0].Open.ID), TakesCuts: q.TakesCuts,
				})
				if err != nil {
					t.Errorf("reading %s: %v", topic.Name.Short(), err)
				}
			}
			return names
		}

		var copied []string
		known := slices.Concat(stores[:8], []string{statestore.Schedule, statestore.Dead})
		for _, name := range known {
			copied = append(copied, request(&quirev1.BackupCatalogRequest{Topic: name})...)
		}
		for _, name := range request(&quirev1.BackupCatalogRequest{}) {
			if !slices.Contains(known, name) {
				copied = append(copied, name)
			}
		}
		if !slices.Equal(slices.Sorted(slices.Values(copied)), slices.Sorted(slices.Values(want))) || copied[len(copied)-1] != "Orders" {
			t.Errorf("the released client copies %q, want %q", copied, want)
		}

		if all := request(&quirev1.BackupCatalogRequest{TakesCuts: true}); len(all) != len(want) {
			t.Errorf("the current client lists %q, want all of %q", all, want)
		}
		if got := request(&quirev1.BackupCatalogRequest{TakesCuts: true, Topic: stores[7]}); len(got) != 0 {
			t.Errorf("the current client gets %q for a store that does not exist", got)
		}
	})
}
