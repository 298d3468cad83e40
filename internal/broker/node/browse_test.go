//go:build ci

package node_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

var topicEnd = logreader.Start{Kind: logreader.StartEnd}

func atCursor(cursor string) logreader.Start {
	return logreader.Start{Kind: logreader.StartCursor, Cursor: cursor}
}

func atTime(t ident.Timestamp) logreader.Start {
	return logreader.Start{Kind: logreader.StartTime, Time: t}
}

func topicT(t *testing.T, b *node.Broker) *topics.Topic {
	t.Helper()
	topic, err := b.Topics.Lookup("t")
	if err != nil {
		t.Fatal(err)
	}
	return topic
}

// appended is a record that writeReshapedTopic has written.
type appended struct {
	key, value string
	time       ident.Timestamp
	odd        bool
}

// writeReshapedTopic creates the topic "t" and appends batches to it between random splits, merges and segment rolls.
// It must run in a synctest bubble. Each batch has its own append time.
func writeReshapedTopic(t *testing.T, b *node.Broker, rng *rand.Rand) (all []appended) {
	create(t, b, "t", nil)
	for range 40 {
		var err error
		switch topic := topicT(t, b); rng.IntN(10) {
		case 0, 1:
			err = b.Topics.Admin().SplitTopic(t.Context(), "t", nil)
		case 2:
			if len(topic.ActiveRanges()) > 1 {
				err = b.Topics.Admin().MergeTopic(t.Context(), "t")
			}
		case 3:
			_, err = topic.SealSegments(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
		builder, key, first := batch.NewBuilder(batch.Options{}), fmt.Sprint("k", rng.IntN(8)), len(all)
		for range 1 + rng.IntN(20) {
			r := appended{key: key, value: fmt.Sprint("v", len(all)), odd: len(all)%2 == 1}
			all = append(all, r)
			headers := []record.Header{{Key: "odd", Value: fmt.Append(nil, r.odd)}}
			if err := builder.Add(&batch.Record{Key: []byte(key), Value: []byte(r.value), Headers: headers}); err != nil {
				t.Fatal(err)
			}
		}
		res := expectProduce(t, b, "t", builder.Finish(), "appended")
		for i := range all[first:] {
			all[first+i].time = res.AppendTime
		}
	}
	return all
}

func valuesOf(list []appended, keep func(appended) bool) (out []string) {
	for _, r := range list {
		if keep == nil || keep(r) {
			out = append(out, r.value)
		}
	}
	return out
}

// readBackward pages through a backward read, and returns its items oldest first.
func readBackward(t *testing.T, b *node.Broker, req logreader.BackwardRequest) (items []logreader.PageItem) {
	t.Helper()
	for {
		page, err := topicT(t, b).Log().Browser().ReadBackward(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		if items = append(items, page.Items...); page.AtStart {
			slices.Reverse(items)
			return items
		}
		req.Before = atCursor(page.Cursor)
	}
}

func itemValues(items []logreader.PageItem) (out []string) {
	for _, item := range items {
		if item.Gap != nil {
			out = append(out, fmt.Sprint("gap ", item.Gap.Reason, " ", item.Gap.Records))
		} else {
			out = append(out, string(item.Value))
		}
	}
	return out
}

// readForward returns the values that a fetch and its continuations deliver, sorted by their number.
func readForward(t *testing.T, b *node.Broker, req logreader.FetchRequest) (out []string, missed logreader.Gap) {
	t.Helper()
	req.Topic, req.MaxRecords = "t", 50
	for {
		d, err := b.Logs.Fetch(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		if d.Gap != nil {
			missed.Reason, missed.Records = d.Gap.Reason, missed.Records+d.Gap.Records
		}
		if out = append(out, values(t, d)...); d.AtEnd {
			slices.SortFunc(out, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
			return out, missed
		}
		req.Start = atCursor(d.Cursor)
	}
}

func eachSeed(t *testing.T, test func(*testing.T, *rand.Rand)) {
	for seed := range uint64(testscale.Pick(3, 30)) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func TestBrowsingFollowsAppendOrderAcrossSplitsAndMerges(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		synctest.Test(t, func(t *testing.T) { checkBrowsingOfReshapedTopic(t, rng) })
	})
}

func checkBrowsingOfReshapedTopic(t *testing.T, rng *rand.Rand) {
	b := open(t, vfs.NewMem())
	all := writeReshapedTopic(t, b, rng)
	log := topicT(t, b).Log()
	items := readBackward(t, b, logreader.BackwardRequest{Before: topicEnd, MaxRecords: 1 + rng.IntN(50)})
	same(t, itemValues(items), valuesOf(all, nil))

	for range 5 {
		i := rng.IntN(len(all))
		j := i + rng.IntN(len(all)-i)
		found, err := log.Browser().Record(t.Context(), items[i].ID)
		if err != nil || string(found.Value) != all[i].value {
			t.Fatalf("the ID of %s returned %q, %v", all[i].value, found.Value, err)
		}
		from, to := atCursor(found.Cursor), atCursor(items[j].Cursor)
		got, _ := readForward(t, b, logreader.FetchRequest{Start: from, End: &to})
		same(t, got, valuesOf(all[i:j], nil))

		filter := logreader.Filter{Key: []byte(all[i].key), Headers: []record.Header{{Key: "odd", Value: []byte("true")}}}
		want := valuesOf(all[i:j], func(r appended) bool { return r.key == all[i].key && r.odd })
		got, _ = readForward(t, b, logreader.FetchRequest{Start: from, End: &to, Filter: filter})
		same(t, got, want)
		same(t, itemValues(readBackward(t, b, logreader.BackwardRequest{From: from, Before: to, Filter: filter, MaxRecords: 3})), want)

		tail, err := log.Browser().ReadBackward(t.Context(), logreader.BackwardRequest{From: from, Before: topicEnd, MaxRecords: 1})
		if want := uint64(len(all) - i - 1); err != nil || tail.Remaining != want {
			t.Fatalf("a page of one record skipped %d, %v; want %d", tail.Remaining, err, want)
		}
	}
	expectHistogram(t, b, all)
}

func expectHistogram(t *testing.T, b *node.Broker, all []appended) {
	t.Helper()
	h, err := topicT(t, b).Log().Browser().Histogram(t.Context(), logreader.HistogramRequest{To: topicEnd, Steps: 13}, b.Now())
	if err != nil {
		t.Fatal(err)
	}
	want := make([]uint64, 13)
	for _, r := range all {
		want[(r.time-h.From)/h.Step]++
	}
	if !slices.Equal(h.Counts, want) || len(all) > 0 && h.From != all[0].time {
		t.Errorf("the histogram from %v has the counts %v, want %v", h.From, h.Counts, want)
	}
}

func TestBackwardPagesOfLargeRecordsAreBounded(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	var want []string
	for i := range 12 { // the span length that suits the newer, small records is far too long for these
		want = append(want, fmt.Sprint(i, strings.Repeat("x", 500<<10)))
		expectProduce(t, b, "t", encode(want[i]), "appended")
	}
	want = append(want, numbers(0, 500)...)
	expectProduce(t, b, "t", encode(want[12:]...), "appended")
	req := logreader.BackwardRequest{Before: topicEnd, MaxRecords: 1000}
	page, err := topicT(t, b).Log().Browser().ReadBackward(t.Context(), req)
	if err != nil || page.AtStart || page.Bytes > logreader.MaxPageBytes+501<<10 {
		t.Errorf("the first page has %d bytes and AtStart=%v, %v", page.Bytes, page.AtStart, err)
	}
	if !slices.Equal(itemValues(readBackward(t, b, req)), want) {
		t.Error("the pages do not add up to the topic")
	}
}

func TestRecordIDOfOtherTopicIsNotFound(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", nil)
	expectProduce(t, b, "t", encode("a"), "appended")
	id := readBackward(t, b, logreader.BackwardRequest{Before: topicEnd})[0].ID
	if err := b.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	create(t, b, "t", nil)
	expectProduce(t, b, "t", encode("b"), "appended")
	own := readBackward(t, b, logreader.BackwardRequest{Before: topicEnd})[0].ID
	for id, want := range map[string]status.Code{
		id: status.RecordNotFound, own[:3] + id[3:]: status.RecordNotFound, "i": status.InvalidArgument, own[1:]: status.InvalidArgument,
	} {
		if _, err := topicT(t, b).Log().Browser().Record(t.Context(), id); status.CodeOf(err) != want {
			t.Errorf("ID %q returned %v, want %s", id, err, want)
		}
	}
}
