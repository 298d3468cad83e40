//go:build ci

package erasetest

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// Each cache has its obsolete value under another key, so that both parents of the merge have some.
func TestMergedRangeErasesValuesOfBothParents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		var markers []string
		for i := range 8 {
			topic, marker := fmt.Sprint("cache", i), fmt.Sprint("secret", i)
			c.create(topic, client.TopicCache)
			for key := range 8 {
				c.put(topic, fmt.Sprint(key), map[bool]string{true: marker}[key == i]+"-value")
			}
			must(t, c.Admin().SplitTopic(t.Context(), topic, nil))
			c.put(topic, fmt.Sprint(i), "new")
			must(t, c.Admin().MergeTopic(t.Context(), topic))
			markers = append(markers, marker)
		}
		c.expectStored(c.nodes[0], markers...)
		c.erase()
		c.expectGone(c.nodes, markers...)
	})
}

// The schedule has more keys of a live topic than one scan returns, before and after those of the trimmed one.
func TestSweepSkipsOnlyKeysOfLiveTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 1, nil), t.Context()
		const jobs = 1200
		for i, queue := range []string{"a", "bb", "ccc"} { // the keys sort by the length of the queue's name
			topic, value := fmt.Sprint("t", i), map[bool]string{true: "secret", false: "live"}[i == 1]
			c.create(topic, client.TopicLog)
			records := make([]record.Record, jobs+1)
			for i := range records {
				if records[i].Value = []byte(value); i < jobs {
					delayed(&records[i])
				}
			}
			_, err := c.Produce(ctx, topic, records...)
			must(t, err)
			if claimed, err := c.Queue(topic, queue).Claim(ctx, 1, client.ClaimMaxWait(shortTTL)); len(claimed) != 1 {
				t.Fatalf("claimed %d jobs; error %v", len(claimed), err)
			}
		}
		_, err := c.Admin().TrimTopic(ctx, "t1", client.FromEnd())
		must(t, err)
		c.erase()
		c.expectGone(c.nodes, "secret")
		for topic, queue := range map[string]string{"t0": "a", "t2": "ccc"} {
			if list, err := client.Collect(c.Queue(topic, queue).Delayed(ctx)); len(list) != jobs {
				t.Errorf("topic %s has %d delayed jobs, want %d; error %v", topic, len(list), jobs, err)
			}
		}
	})
}
