//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// sendHold sends b a request of a cut, as another node would.
func sendHold(t *testing.T, b *node.Broker, typ peer.Type, res wire.Message) {
	t.Helper()
	body, _ := rpc.Marshal(&peerpb.HoldRequest{Cut: []byte{1}, LimitUs: time.Second.Microseconds()})
	done := make(chan error)
	b.Topics.RPC().Request(peer.Remote{}, peer.Message{Type: typ, Body: body}, func(m peer.Message, err error) {
		if err == nil {
			err = res.UnmarshalVT(m.Body)
		}
		done <- err
	})
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestHoldDelaysAppendsAndReportsRangeThatIsSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem())
		create(t, b, "t", nil)
		produceAll(t, b, "t", []string{"a"})
		parent := topicT(t, b).Info().Ranges[0].ID
		sendHold(t, b, rpc.HoldAppends.Number, &peerpb.HoldResponse{})
		appended := make(chan error, 1)
		go func() { appended <- produce(b, "t", "b") }()
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); len(appended) > 0 {
			t.Fatal("an append completed during the hold")
		}
		var report peerpb.ReleaseResponse
		sendHold(t, b, rpc.ReleaseAppends.Number, &report)
		sealed, _ := topicT(t, b).Info().Range(parent)
		if i := slices.Index(report.Ranges, uint64(parent)); i < 0 || report.Ends[i] != uint64(sealed.End()) {
			t.Errorf("the report %v lacks the end %d of range %d", &report, sealed.End(), parent)
		}
		if err := <-appended; err != nil {
			t.Error(err)
		}
	})
}

func TestUnavailableTopicMakesBackupPartial(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first, last := c.nodes[0].Broker, c.nodes[2].Broker
		create(t, first, "orders", map[string]string{"replicas": "3"})
		// Each of these topics has its only replica on the node that creates it.
		create(t, last, "t", map[string]string{"replicas": "1"})
		produceAll(t, last, "t", []string{"copied"})
		repository, source := archive.InDirectory(vfs.NewMem(), "b"), first.Manifests
		backUp := func() archive.Created {
			t.Helper()
			done, err := repository.Create(t.Context(), source, archive.Config{})
			if err != nil {
				t.Fatal(err)
			}
			return done
		}
		complete := backUp()
		create(t, last, "new", map[string]string{"replicas": "1"})
		produceAll(t, last, "t", []string{"not copied"})
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		for i := range 2 {
			produceAll(t, first, "orders", []string{fmt.Sprint(i)})
			stale := backUp().Stale
			if len(stale) != 2 || stale[0].Topic != "new" || !stale[0].AsOf.IsZero() || stale[1].Topic != "t" || !stale[1].AsOf.Equal(complete.Began) {
				t.Fatalf("stale topics: %+v, want new without a copy, and t as of %v", stale, complete.Began)
			}
		}
		fs := vfs.NewMem()
		if _, err := repository.Restore(t.Context(), archive.Target{FS: fs, Path: "d"}); err != nil {
			t.Fatal(err)
		}
		restored := open(t, fs)
		produceAll(t, restored, "t", []string{"later"})
		got, _ := readAll(t, restored, "t", logreader.Start{}, 10)
		same(t, got, []string{"copied", "later"})
		got, _ = readAll(t, restored, "orders", logreader.Start{}, 10)
		same(t, got, []string{"0", "1"})
	})
}
