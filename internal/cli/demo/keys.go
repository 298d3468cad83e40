package demo

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
)

// lowestClass is the smallest magnitude class that is counted; class 4 covers 4.0 to 4.9. maxConcurrentAdds
// limits the counter updates in flight.
const (
	lowestClass       = 4
	maxConcurrentAdds = 64
)

// readByKey stores each seismic network's latest earthquake in a cache and counts earthquakes per magnitude
// class, while the same cache is read as a stream, by a consumer group and as a queue.
func (r *run) readByKey(ctx context.Context) (s Step, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for topic, config := range map[string]client.TopicConfig{
		latestTopic:  {Type: "cache", Settings: client.TopicSettings{}.CompactAfter(time.Hour)},
		classesTopic: {Type: "counter"},
	} {
		if _, err := r.client.Admin().CreateTopic(ctx, topic, config); err != nil {
			return s, err
		}
	}
	awaitReadings, err := r.startReadings(ctx)
	if err != nil {
		return s, err
	}
	producer := r.client.NewProducer(latestTopic)
	for _, rec := range r.quakes.records {
		if err = producer.Send(ctx, rec, nil); err != nil {
			break
		}
	}
	if e := producer.Close(ctx); err == nil {
		err = e
	}
	if err != nil {
		return s, err
	}
	gets, err := r.checkLatest(ctx)
	if err != nil {
		return s, err
	}
	begin := time.Now()
	adds, classes, err := r.countClasses(ctx)
	if err != nil {
		return s, err
	}
	took := time.Since(begin)
	if err := awaitReadings(); err != nil {
		return s, err
	}
	s = Step{Name: "keys", Title: "5  Read by key: the latest earthquake per network, and counts per magnitude"}
	s.addLine("a cache received %s records and holds the latest for each of %d keys; median read latency %s",
		count(len(r.quakes.records)), len(gets), formatDuration(quantile(gets, 0.5)))
	s.addLine("%s counter adds in %s, each synced: %s", count(adds), formatDuration(took), classes)
	s.addLine("meanwhile the same cache was read as a stream, by a consumer group and as a queue: each got all %s changes, once",
		count(len(r.quakes.records)))
	s.Facts = map[string]any{
		"keys": len(gets), "get_p50_us": micros(quantile(gets, 0.5)), "adds": adds, "adds_us": micros(took),
	}
	return s, nil
}

// checkLatest verifies each value in the cache and returns the latency of each get.
func (r *run) checkLatest(ctx context.Context) (took []time.Duration, err error) {
	latest := r.client.Cache(latestTopic)
	for key, quakes := range r.quakes.perKey {
		begin := time.Now()
		item, found, err := latest.Get(ctx, []byte(key))
		if err != nil {
			return nil, err
		}
		took = append(took, time.Since(begin))
		if last := r.quakes.records[quakes[len(quakes)-1]]; !found || !bytes.Equal(item.Value, last.Value) {
			return nil, violation("the cache returned %q for key %s, want %q", item.Value, key, last.Value)
		}
	}
	return took, nil
}

// countClasses counts the earthquakes of each class with counters and verifies the sums. It returns the number
// of adds and a summary to print.
func (r *run) countClasses(ctx context.Context) (adds int, told string, err error) {
	counter := r.client.Counter(classesTopic)
	want := map[int]int{}
	adding, working := errgroup.WithContext(ctx)
	adding.SetLimit(maxConcurrentAdds)
	for _, class := range r.quakes.classes {
		if class < lowestClass {
			continue
		}
		want[class]++
		adds++
		adding.Go(func() error {
			_, err := counter.Add(working, classKey(class), 1)
			return err
		})
	}
	if err := adding.Wait(); err != nil {
		return adds, "", err
	}
	var classes []string
	for class := lowestClass; want[class] > 0; class++ {
		sum, err := counter.Get(ctx, classKey(class))
		if err != nil {
			return adds, "", err
		}
		if sum != int64(want[class]) {
			return adds, "", violation("counted %d earthquakes of magnitude %d, want %d", sum, class, want[class])
		}
		classes = append(classes, fmt.Sprintf("%s of magnitude %d", count(int(sum)), class))
	}
	return adds, strings.Join(classes, ", "), nil
}

func classKey(class int) []byte { return strconv.AppendInt([]byte("M"), int64(class), 10) }
