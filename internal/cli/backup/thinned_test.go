//go:build ci

package backup_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// placed returns a compressed batch for the given offset. Each letter is a key and a value, a question mark is a record without a key,
// and a dot is an offset without a record.
func placed(t *testing.T, offset int64, letters string) []byte {
	builder := batch.NewBuilder(batch.Options{Producer: batch.PlacedProducer(offset)})
	for _, letter := range []byte(letters) {
		r := record.Record{Value: []byte{letter}, Time: time.UnixMilli(1)}
		if letter != '?' {
			r.Key = r.Value
		}
		if letter == '.' {
			builder.Skip(1)
		} else {
			must(t, builder.AddSequenced(&r, uint64(builder.Count())+1))
		}
	}
	encoded, err := kafkabatch.Compress(builder.Finish(), kafkarecords.Gzip)
	must(t, err)
	return encoded
}

func (c *cluster) place(partition int, offset int64, letters string) {
	c.t.Helper()
	must(c.t, c.Admin().RestoreBatch(c.t.Context(), "orders", partition, placed(c.t, offset, letters)))
}

func (c *cluster) alterOrders(settings client.TopicSettings) {
	c.t.Helper()
	_, err := c.Admin().AlterTopic(c.t.Context(), "orders", settings)
	must(c.t, err)
}

// restoreAgain backs the cluster up, and restores orders as again through the given client.
func (c *cluster) restoreAgain(through *client.Client) backup.Copy {
	c.t.Helper()
	dir := backup.NewDir(newDisk(), "/b")
	create(c.t, dir, c, archive.Config{})
	done, err := dir.RestoreTopics(c.t.Context(), backup.TopicTarget{Client: through, Topic: "orders", As: "again"})
	must(c.t, err)
	return done.Topics[0]
}

func TestRestoredTopicKeepsHolesAndAddedPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, ctx := newDisk(), t.Context()
		c := openInMemory(t, disk, nil)
		_, err := c.Admin().CreateTopic(ctx, "orders", client.TopicConfig{Settings: client.TopicSettings{}.Partitions(2)})
		must(t, err)
		c.place(0, 3, "a..b?.")
		for i := range int64(5) {
			c.place(1, (i+1)*1e9, ".")
		}
		c.alterOrders(client.TopicSettings{}.Partitions(5).Compact(true).CompactAfter(time.Hour))
		c.place(0, 20, "c..")
		c.place(1, 6e9, "d")
		c.place(2, 0, "ef")
		c.place(4, 7, ".")
		want := partitionContents(t, c, "orders")
		if done := c.restoreAgain(c.Client); done.Records != 7 || done.Shifted != nil || !slices.Contains(want, "6=b") || !slices.Contains(want, "6000000000=d") {
			t.Errorf("restored %+v from %v", done, want)
		}
		c.close()
		c = openInMemory(t, disk, nil)
		if got := partitionContents(t, c, "again"); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		before, _ := c.Admin().DescribeTopic(ctx, "orders")
		if after, err := c.Admin().DescribeTopic(ctx, "again"); err != nil || !maps.Equal(before.Settings, after.Settings) {
			t.Errorf("got the settings %v, %v; want %v", after.Settings, err, before.Settings)
		}
		for offset, want := range map[int64]status.Code{6e9: status.OutOfOrder, 8e9: status.InvalidArgument} {
			if err := c.Admin().RestoreBatch(ctx, "again", 1, placed(t, offset, "x")); status.CodeOf(err) != want {
				t.Errorf("a batch for offset %d got %v, want %v", offset, err, want)
			}
		}
	})
}

func TestRestoredTopicLacksRecordsOfUnfinishedErasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil, "partitions", "1", "segment-age", "1s")
		c.place(0, 0, "abab")
		virtual.Sleep(time.Minute) // the segment is sealed
		c.place(0, 4, "b")
		orders, err := c.node.Topics.Lookup("orders")
		must(t, err)
		id := orders.Info().ID
		_, err = c.node.Topics.Propose(t.Context(), catalog.EraseKeys{
			Topic: id, Token: ident.NewIncarnation(), Requested: ident.TimestampOf(time.Now()), Keys: []catalog.KeyDigest{catalog.DigestKey(id, []byte("b"))},
		})
		must(t, err)
		c.restoreAgain(c.Client)
		if got := fmt.Sprint(partitionContents(t, c, "again")[1:]); got != "[0=a 2=a 4=b]" {
			t.Errorf("the restored topic has %s", got)
		}
		if !slices.Contains(partitionContents(t, c, "orders"), "1=b") {
			t.Error("the erasure was swept already, so the restore had nothing to leave out")
		}
	})
}

// clusterWithoutCompaction reports the feature level that introduced partitions.
type clusterWithoutCompaction struct {
	api.Cluster
	api.StateBackend
}

func (clusterWithoutCompaction) Level() feature.Level { return feature.Partitions.Level() }

func (clusterWithoutCompaction) Directory() api.Directory {
	return api.Directory{Level: feature.Partitions.Level()}
}

// asOlderCluster returns a client to which the cluster reports feature level 9.
func (c *cluster) asOlderCluster() *client.Client {
	t, network := c.t, pipenet.New()
	backend := api.NodeBackend(c.node)
	backend.State = clusterWithoutCompaction{StateBackend: backend.State}
	server, err := native.New(api.New(api.Config{Backend: backend, Cluster: clusterWithoutCompaction{}}), native.Config{})
	must(t, err)
	ln := network.Listen("older:1")
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(func() { must(t, server.Shutdown(context.Background())) })
	older, err := client.Dial(t.Context(), "older:1", client.WithDialer(network.Dial))
	must(t, err)
	t.Cleanup(func() { _ = older.Close() })
	return older
}

func TestCompactedTopicIsRestoredIntoOlderCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil, "partitions", "1", "compact", "true")
		c.place(0, 0, "a.b")
		older := c.asOlderCluster()
		done := c.restoreAgain(older)
		if got := fmt.Sprint(partitionContents(t, c, "again")[1:], done.Shifted, done.Later); got != "[0=a 1=b] [0] [{again compact true}]" {
			t.Errorf("the records, shifted partitions and deferred settings are %s", got)
		}
		if err := older.Admin().RestoreBatch(t.Context(), "again", 0, placed(t, 9, "x")); status.CodeOf(err) != status.NotSupported {
			t.Errorf("a placed batch got %v", err)
		}
	})
}

func TestSkippingOffsetsNeedsManage(t *testing.T) {
	c := newSecuredCluster(t)
	_, err := c.admin.Admin().AlterTopic(t.Context(), "acme/default/orders", client.TopicSettings{}.Partitions(1))
	must(t, err)
	if err := dial(t, c.shopURL).Admin().RestoreBatch(t.Context(), "orders", 0, placed(t, 5, "a")); status.CodeOf(err) != status.NotPermitted {
		t.Errorf("a writer got %v", err)
	}
	mover := grant(t, c.admin, client.Access{Name: "mover", Tenant: "acme", Allow: []string{"write:orders", "manage:orders"}})
	must(t, dial(t, mover).Admin().RestoreBatch(t.Context(), "orders", 0, placed(t, 5, "a")))
}

func TestRestoredTopicKeepsKeyOrderAcrossAddedPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil, "partitions", "2")
		for round, partitions := range []int{3, 5, 9, 10} {
			c.alterOrders(client.TopicSettings{}.Partitions(partitions))
			for key := range byte(30) {
				_, err := c.Produce(t.Context(), "orders", record.Record{Key: []byte{key}, Value: []byte{byte(round)}})
				must(t, err)
			}
		}
		c.restoreAgain(c.Client)
		var rounds [30][]byte
		for from, atEnd := client.FromStart(), false; !atEnd; {
			page, err := c.Fetch(t.Context(), "again", from)
			must(t, err)
			for _, r := range page.Records {
				rounds[r.Key[0]] = append(rounds[r.Key[0]], r.Value...)
			}
			from, atEnd = client.FromCursor(page.Cursor), page.AtEnd
		}
		for key, got := range rounds {
			if !slices.Equal(got, []byte{0, 1, 2, 3}) {
				t.Errorf("key %d has the values %v", key, got)
			}
		}
	})
}
