package client_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/embedded"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestNewOrIdleProducerUsesAddedPartitionsDespiteLostResponse(t *testing.T) {
	t.Parallel()
	for _, earlierRounds := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			check := func(_ any, err error) {
				if t.Helper(); err != nil {
					t.Fatal(err)
				}
			}
			store := storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}
			broker, err := embedded.Open(node.Config{Dir: "data", FS: vfs.NewMem(), Store: store})
			check(broker, err)
			defer broker.Close()
			var lost atomic.Bool
			ctx := t.Context()
			c, err := client.Dial(ctx, embedded.Addr, client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
				nc, err := broker.Dial(ctx)
				return lossyConn{nc, &lost}, err
			}))
			check(c, err)
			defer c.Close()
			createWithPartitioner(t, c, "murmur2")
			p := c.NewProducer("p")
			check(p, errors.Join(p.Open(ctx), sendRounds(t, p, 1, earlierRounds)))
			check(c.Admin().AlterTopic(ctx, "p", map[string]string{"partitions": "7"}))
			virtual.Sleep(6 * time.Second)
			check(c.Queue("p", "q").Reset(ctx, client.FromEnd()))
			check(c.Produce(ctx, "p", roundOf(2)...))
			lost.Store(true)
			check(p, errors.Join(sendRounds(t, p, 3, 3), p.Close(ctx)))

			jobs, err := c.Queue("p", "q").Claim(ctx, 1000)
			check(jobs, err)
			keysInRanges := map[[2]string]bool{}
			for _, job := range jobs {
				place, _ := queue.PlaceOfID(job.ID)
				keysInRanges[[2]string{string(job.Key), place.Range.String()}] = true
			}
			if len(jobs) != 2*partitionerKeys || len(keysInRanges) != partitionerKeys {
				t.Errorf("got %d records in %d pairs of key and partition, want each key twice in one partition", len(jobs), len(keysInRanges))
			}
		})
	}
}
