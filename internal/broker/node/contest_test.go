//go:build ci

package node_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// A merging broker takes leadership from another one. Writes and compactions on the old leader must not make it
// take the ranges back immediately.
func TestOldLeaderDoesNotContestMerge(t *testing.T) {
	for name, disturb := range map[string]func(*node.Broker, int){
		"writes": func(b *node.Broker, i int) {
			_, _ = write(b, leader.KeyWrite{Topic: "n", Key: fmt.Append(nil, i), Change: leader.KeyAdd, Delta: 1})
		},
		"compactions": func(b *node.Broker, _ int) { _ = b.Topics.Admin().CompactTopic(t.Context(), "n") },
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3)
			first, second := c.nodes[0].Broker, c.nodes[1].Broker
			createKeyed(t, first, "n", catalog.Counter)
			born := describe(t, first, "n").Epoch
			if err := first.Topics.Admin().SplitTopic(t.Context(), "n", nil); err != nil {
				t.Fatal(err)
			}
			if err := c.nodes[2].Close(); err != nil { // the second broker now needs the first for a majority
				t.Fatal(err)
			}
			merged := make(chan struct{})
			var others sync.WaitGroup
			for i := range 8 {
				others.Go(func() {
					for open := true; open; {
						disturb(first, i)
						select {
						case <-merged:
							open = false
						default:
						}
					}
				})
			}
			eventually(t, "a merge", func() bool { return second.Topics.Admin().MergeTopic(t.Context(), "n") == nil })
			close(merged)
			others.Wait()
			d, err := second.Health.DescribeTopic(t.Context(), "n")
			if err != nil {
				t.Fatal(err)
			}
			// Each leader change starts an epoch. 4 to 9 are normal, and more on a busy machine.
			if grants := d.Ranges[len(d.Ranges)-1].Epoch - born; grants > 20 {
				t.Errorf("merged range starts %d epochs after the topic, want at most 20: brokers competed for its parents", grants)
			}
		})
	}
}
