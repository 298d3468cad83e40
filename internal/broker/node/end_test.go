//go:build ci

package node_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// On every broker, the end cursor is after all acknowledged records, including those in a range that was just
// created.
func TestEndCursorIsCurrentDuringSplits(t *testing.T) {
	c := newTestCluster(t, 3)
	create(t, c.nodes[0].Broker, "t", nil)
	n := 0
	for round := range testscale.Pick(10, 60) {
		changed := make(chan error, 1)
		go func() {
			if round%2 == 0 {
				changed <- c.nodes[0].Topics.Admin().SplitTopic(context.Background(), "t", nil)
			} else {
				changed <- c.nodes[0].Topics.Admin().MergeTopic(context.Background(), "t")
			}
		}()
		for over := false; !over; n++ {
			select {
			case err := <-changed:
				if over = true; err != nil {
					t.Fatal(err)
				}
			default:
			}
			if err := <-produceAsync(c.nodes[n%3].Broker, "t", keyed(fmt.Sprint("k", n%7), fmt.Sprint(n))); err.err != nil {
				t.Fatal(err.err)
			}
			end, err := c.nodes[(n+1)%3].Logs.Resolve(t.Context(), "t", logreader.Start{Kind: logreader.StartEnd})
			if err != nil {
				t.Fatal(err)
			}
			d, err := c.nodes[n%3].Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: end.Encode()}})
			if err != nil {
				t.Fatal(err)
			}
			for _, v := range values(t, d) {
				if at, _ := strconv.Atoi(v); at <= n {
					t.Fatalf("record %d is after the end cursor fetched after record %d was acknowledged", at, n)
				}
			}
		}
	}
}
