package kafkaimport_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/status"
)

func (w *world) setSourceConfig(name, value string) {
	w.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	_, err := req.RequestWith(w.Context(), w.producer)
	w.check(err)
}

// createCopy creates the destination before the import does.
func (w *world) createCopy(name string, settings client.TopicSettings) {
	w.Helper()
	if !w.elastic {
		settings = settings.Partitions(partitions)
	}
	_, err := w.quire.Admin().CreateTopic(w.Context(), name, client.TopicConfig{Settings: settings})
	w.check(err)
}

func (w *world) alterCopy(settings client.TopicSettings) {
	w.Helper()
	_, err := w.quire.Admin().AlterTopic(w.Context(), "orders", settings)
	w.check(err)
}

func (w *world) endOfCopy() client.From {
	w.Helper()
	page, err := w.quire.Fetch(w.Context(), "orders", client.FromEnd())
	w.check(err)
	return client.FromCursor(page.Cursor)
}

func (w *world) trimCopy(before client.From) {
	w.Helper()
	_, err := w.quire.Admin().TrimTopic(w.Context(), "orders", before)
	w.check(err)
}

func (w *world) wantLoss(err error, text string) {
	w.Helper()
	if w.wantError(err, status.ConditionFailed, text); !errors.Is(err, kafkaimport.ErrLoss) {
		w.Fatalf("%v is not a loss", err)
	}
}

func TestCopyOutlivesSourceRetention(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.setSourceConfig("retention.ms", "86400000")
		w.setSourceConfig("retention.bytes", "102400")
		for i := range 60 {
			value := make([]byte, 10_000)
			rand.Read(value)
			w.send(&kgo.Record{Partition: int32(i % partitions), Value: value})
		}
		im := w.run(config{})
		described, err := w.quire.Admin().DescribeTopic(w.Context(), "orders")
		if w.check(err); described.Settings["retention-age"] != "0" || described.Settings["retention-bytes"] != "0" || described.Records() != 60 {
			w.Errorf("%d records, settings %v", described.Records(), described.Settings)
		}
		want := "`quire topic set orders retention-age=1d retention-bytes=300KiB`, which deletes up to about 29 of its 60 records"
		if advice := im.RetentionAdvice(); !strings.Contains(advice, want) {
			w.Errorf("the advice is %q", advice)
		}
	})
}

func TestLimitThatWouldDeleteRecordsStopsImport(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.setSourceConfig("retention.ms", "86400000")
		w.produce(30)
		for name, tt := range map[string]struct {
			settings client.TopicSettings
			want     string
		}{
			"small": {client.TopicSettings{}.RetentionBytes(1000), "`quire topic set small retention-bytes=0`"},
			"short": {client.TopicSettings{}.RetentionAge(time.Hour), "`quire topic set short retention-age=0`"},
		} {
			w.createCopy(name, tt.settings)
			im, err := w.try(config{Into: name})
			if w.wantError(err, status.ConditionFailed, tt.want); im.Status().Total > 15 {
				w.Errorf("status %+v", im.Status())
			}
			if s := w.run(config{Into: name, AcceptLoss: true}).Status(); s.Total != 30 {
				w.Errorf("status %+v with the flag", s)
			}
		}

		// Earlier releases gave a copy the source's limits. It continues for as long as they delete nothing.
		w.createCopy("orders", client.TopicSettings{}.RetentionAge(24*time.Hour).RetentionBytes(1<<20))
		im := w.run(config{})
		w.wantCopy("orders")
		w.alterCopy(client.TopicSettings{}.RetentionBytes(100))
		w.wantError(im.Verify(w.Context()), status.ConditionFailed, "retention-bytes=100 would delete")
	})
}

func TestTrimmedCopyFailsAndNamesGroups(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.produce(30)
		im := w.run(config{})
		middle := w.endOfCopy()
		if w.elastic {
			w.check(w.quire.Admin().SplitTopic(w.Context(), "orders", nil))
		}
		w.produce(30)
		w.check(im.CatchUp(w.Context()))
		w.commit("behind", 10, 7, 20)
		w.commit("exact", 10, 10, 10)
		w.commit("idle", 0, 0, 0)
		w.trimCopy(middle)

		const want = "removed 30 records from the copy; these groups have not processed them at the source: behind (up to 3), idle (up to 30);"
		_, err := w.importGroup(im, "behind", kafkaimport.NativeGroups{})
		w.wantLoss(err, want)
		_, err = w.try(config{})
		w.wantLoss(err, want)

		im = w.run(config{AcceptLoss: true})
		s, err := w.importGroup(im, "exact", kafkaimport.NativeGroups{})
		if w.check(err); s.Lag != 30 || im.Status().Lost != 30 || len(w.warnings) != 1 || !strings.Contains(w.warnings[0], "behind (up to 3)") {
			w.Errorf("status %+v and %+v, warnings %q", s, im.Status(), w.warnings)
		}
		described, err := w.quire.Group("orders", "exact").Describe(w.Context())
		if w.check(err); len(w.read("orders", client.FromCursor(described.Cursor))) != 30 {
			w.Error("the group does not start at the first record that is left")
		}
	})
}

func TestRetentionStopsFollowingImport(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.setSourceConfig("retention.ms", "600000")
		w.createCopy("orders", client.TopicSettings{}.RetentionAge(10*time.Minute).SegmentAge(time.Minute))
		w.produce(6)
		w.commit("billing", 2, 2, 1)
		im := w.run(config{})
		<-time.After(20 * time.Minute) // virtual time
		w.wantLoss(im.CatchUpThroughOutages(w.Context()), "removed 6 records from the copy; these groups have not processed them at the source: billing (up to 1)")
	})
}

// A consumer whose offset is before the start of its partition would skip to the end.
func TestKafkaGroupStartsAfterAcceptedLoss(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(6)
		w.run(config{})
		w.trimCopy(w.endOfCopy())
		w.produce(3)
		w.commit("billing", 2, 1, 0)
		im := w.run(config{AcceptLoss: true})
		into, err := w.kafkaGroups(kafkaAddress)
		w.check(err)
		_, err = w.importGroup(im, "billing", into)
		w.check(err)
		var got []string
		consumer := w.kafka(kafkaAddress, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("billing"), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
		for _, r := range w.poll(consumer, 3) {
			got = append(got, string(r.Value))
		}
		if slices.Sort(got); fmt.Sprint(got) != "[6 7 8]" {
			w.Errorf("the group received %v", got)
		}
	})
}

func TestThrottledFetchIsNotRepeated(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write("orders", "abcdef")
		var offsets []int64
		throttle := false
		w.fake.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			w.fake.KeepControl()
			if throttle = !throttle; throttle {
				resp := req.ResponseKind().(*kmsg.FetchResponse)
				resp.ThrottleMillis = 45_000 // longer than the timeout
				return resp, nil, true
			}
			p := &req.(*kmsg.FetchRequest).Topics[0].Partitions[0]
			p.PartitionMaxBytes, offsets = 1, append(offsets, p.FetchOffset) // one batch at a time
			return nil, nil, false
		})
		if s := w.run(config{}).Status(); s.Total != 6 || fmt.Sprint(offsets) != "[0 1 2 3 4 5]" {
			w.Errorf("status %+v after fetches from %v", s, offsets)
		}
	})
}
