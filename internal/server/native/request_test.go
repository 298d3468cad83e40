package native

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

func TestHandshakeReportsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, &fakeBroker{}, Config{Name: "quire test", MaxInFlight: 7}).dial()
		p.write([]byte(wire.Preface))
		p.send(wire.TypeHelloRequest, 1, &quirev1.HelloRequest{MinVersion: 1, MaxVersion: 9})
		p.expect(wire.TypeHelloResponse, 1, &quirev1.HelloResponse{
			Version: 1, Broker: "quire test", MaxFrameBytes: 16 << 20, MaxInFlight: 7, MaxBatchBytes: 8 << 20,
			Pings: true, Level: uint32(feature.Latest),
		})
	})
}

func TestProduceReturnsAppendTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got topics.ProduceRequest
		b := &fakeBroker{produce: func(req topics.ProduceRequest, done func(leader.Result, error)) {
			if got = req; string(req.Batch) == "bad" {
				done(leader.Result{}, status.New(status.BatchCorrupt, "bad"))
				return
			}
			done(leader.Result{AppendTime: 42}, nil)
		}}
		p := serve(t, b, Config{}).connect()
		p.produce(2, "batch")
		p.expect(wire.TypeProduceResponse, 2, &quirev1.ProduceResponse{AppendTimeUs: 42})
		if got.Topic != "orders" || string(got.Batch) != "batch" {
			t.Errorf("the broker got %+v", got)
		}
		p.produce(3, "bad")
		p.expectError(3, status.BatchCorrupt)
	})
}

func TestLongPollDoesNotBlockOtherRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, &fakeBroker{}, Config{}).connect()
		p.poll(2)
		p.poll(3)
		p.produce(4, "batch")
		p.expect(wire.TypeProduceResponse, 4, nil)
		p.send(wire.TypeListTopicsRequest, 5, &quirev1.ListTopicsRequest{})
		p.expect(wire.TypeListTopicsResponse, 5, nil)
		p.send(wire.TypeFetchRequest, 6, &quirev1.FetchRequest{Topic: "orders"})
		p.expect(wire.TypeDelivery, 6, &quirev1.Delivery{Cursor: "c0", AtEnd: true})
	})
}

func TestProducesArePipelined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		done := map[string]func(leader.Result, error){}
		b := &fakeBroker{produce: func(req topics.ProduceRequest, d func(leader.Result, error)) {
			done[string(req.Batch)] = d
		}}
		p := serve(t, b, Config{}).connect()
		p.produce(2, "a")
		p.produce(3, "b")
		synctest.Wait()
		done["b"](leader.Result{AppendTime: 2}, nil)
		p.expect(wire.TypeProduceResponse, 3, nil)
		done["a"](leader.Result{AppendTime: 1}, nil)
		p.expect(wire.TypeProduceResponse, 2, nil)
	})
}

func TestProducesReachBrokerInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []string
		b := &fakeBroker{produce: func(req topics.ProduceRequest, done func(leader.Result, error)) {
			got = append(got, string(req.Batch))
			// Complete the writes from other goroutines, in any order.
			go done(leader.Result{}, nil)
		}}
		p := serve(t, b, Config{}).connect()
		var want []string
		for i := range 500 {
			want = append(want, fmt.Sprint("batch ", i))
		}
		go func() {
			for i, batch := range want {
				p.produce(uint64(i+2), batch)
			}
		}()
		for range want {
			p.next()
		}
		if !slices.Equal(got, want) {
			t.Errorf("the broker got %q", got)
		}
	})
}

func TestFetchTranslatesRequestAndResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got logreader.FetchRequest
		b := &fakeBroker{fetch: func(_ context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
			got = req
			return logreader.Delivery{
				Slices: []logreader.Slice{
					{Batch: []byte("one"), Take: 2},
					{Batch: make([]byte, 5000), Skip: 1, Take: 3, Entry: 4},
				},
				Start: "c1", Cursor: "c2", AtEnd: true,
				Gap: &logreader.Gap{Reason: logreader.GapRetention, Records: 9, Known: true},
			}, nil
		}}
		p := serve(t, b, Config{}).connect()
		p.send(wire.TypeFetchRequest, 2, &quirev1.FetchRequest{
			Topic: "orders", Start: &quirev1.Start{At: &quirev1.Start_Cursor{Cursor: "c1"}},
			Filter:     &quirev1.Filter{By: &quirev1.Filter_KeyPrefix{KeyPrefix: []byte("eu-")}},
			MaxRecords: 10, MaxBytes: 1000,
		})
		f := p.expect(wire.TypeDelivery, 2, &quirev1.Delivery{
			Slices: []*quirev1.Slice{{Size: 3, Take: 2}, {Size: 5000, Skip: 1, Take: 3, Entry: 4}},
			Start:  "c1", Cursor: "c2", AtEnd: true,
			Gap: &quirev1.Gap{Reason: quirev1.GapReason_GAP_REASON_RETENTION, Records: 9, Known: true},
		})
		if len(f.Payload) != 5003 || string(f.Payload[:3]) != "one" {
			t.Errorf("payload of %d bytes", len(f.Payload))
		}
		if got.Start != (logreader.Start{Kind: logreader.StartCursor, Cursor: "c1"}) || string(got.Filter.Prefix) != "eu-" ||
			got.Filter.Key != nil || got.MaxRecords != 10 || got.MaxBytes != 1000 {
			t.Errorf("broker got unexpected request %+v", got)
		}
	})
}

// A long poll at the end of a topic returns the first new record, or an empty result when it times out.
func TestLongPollEndsOnRecordOrTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		arrived := make(chan struct{})
		there := false
		b := &fakeBroker{fetch: func(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
			if there {
				return deliveryOf(10, "c1"), nil
			}
			if req.Wait == 0 {
				return logreader.Delivery{Cursor: "c0", AtEnd: true}, nil
			}
			if req.Start.Cursor != "c0" {
				t.Errorf("poll started at %+v, want the previously resolved end", req.Start)
			}
			select {
			case <-arrived:
				return deliveryOf(10, "c1"), nil
			case <-time.After(req.Wait):
				return logreader.Delivery{Cursor: "c0", AtEnd: true}, nil
			}
		}}
		p := serve(t, b, Config{}).connect()
		end := &quirev1.Start{At: &quirev1.Start_End{End: true}}

		began := time.Now()
		p.send(wire.TypeFetchRequest, 2, &quirev1.FetchRequest{Start: end, WaitMs: 5000})
		p.expect(wire.TypeDelivery, 2, &quirev1.Delivery{Cursor: "c0", AtEnd: true})
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("empty poll took %v, want 5s", took)
		}

		p.send(wire.TypeFetchRequest, 3, &quirev1.FetchRequest{Start: end, WaitMs: 5000})
		synctest.Wait()
		there = true
		close(arrived)
		f, m := p.next()
		if f.ID != 3 || m.(*quirev1.Delivery).Cursor != "c1" || len(f.Payload) != 10 {
			t.Errorf("read %d %v", f.ID, m)
		}
	})
}

// A small long-poll result is delivered directly. A large one is discarded and read again after budget is
// reserved.
func TestLongPollReservesBudgetForLargeRecord(t *testing.T) {
	for size, reads := range map[int]int{1000: 2, maxPoll: 3} {
		synctest.Test(t, func(t *testing.T) {
			var asked []logreader.FetchRequest
			b := &fakeBroker{fetch: func(_ context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
				if asked = append(asked, req); len(asked) == 1 {
					return logreader.Delivery{Cursor: "c0", AtEnd: true}, nil
				}
				return deliveryOf(size, "c1"), nil
			}}
			p := serve(t, b, Config{}).connect()
			p.send(wire.TypeFetchRequest, 2, &quirev1.FetchRequest{MaxRecords: 7, WaitMs: 5000})
			if f := p.expect(wire.TypeDelivery, 2, nil); len(f.Payload) != size {
				t.Errorf("payload of %d bytes", len(f.Payload))
			}
			if len(asked) != reads || asked[1].MaxBytes != maxPoll || asked[1].MaxRecords != 7 {
				t.Errorf("%d bytes: broker got requests %+v", size, asked)
			}
		})
	}
}

func TestCancelEndsLongPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, &fakeBroker{}, Config{}).connect()
		p.poll(2)
		p.send(wire.TypeCancel, 2, &quirev1.Cancel{})
		p.expectError(2, status.Canceled)
		// The ID can be reused, and a late or unknown cancel is harmless.
		p.send(wire.TypeCancel, 2, &quirev1.Cancel{})
		p.produce(2, "batch")
		p.expect(wire.TypeProduceResponse, 2, nil)
	})
}

func TestInFlightLimitRejectsOnlyExcessRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, &fakeBroker{}, Config{}).connect()
		for id := range uint64(wire.MaxInFlight) {
			p.poll(id + 2)
		}
		p.produce(5000, "one too many")
		p.expectError(5000, status.LimitReached)
		p.send(wire.TypeCancel, 2, &quirev1.Cancel{})
		p.expectError(2, status.Canceled)
		p.produce(5001, "there is room")
		p.expect(wire.TypeProduceResponse, 5001, nil)
	})
}

func TestTopicRequestsReachBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serve(t, &fakeBroker{}, Config{}).connect()
		p.send(wire.TypeCreateTopicRequest, 2, &quirev1.CreateTopicRequest{
			Name: "orders", Settings: &quirev1.TopicSettings{Values: map[string]string{"retention-age": "1h"}},
		})
		_, m := p.next()
		topic := m.(*quirev1.CreateTopicResponse).Topic
		if topic.Name != "orders" || topic.Type != "log" || topic.CreatedUs != 7 || topic.Id == "" ||
			topic.Settings.Values["retention-age"] != "1h" {
			t.Errorf("created %v", topic)
		}
		p.send(wire.TypeCreateTopicRequest, 3, &quirev1.CreateTopicRequest{Name: "x", Type: "tree"})
		p.expectError(3, status.InvalidArgument)
		p.send(wire.TypeCreateTopicRequest, 4, &quirev1.CreateTopicRequest{Name: "prices", Type: "cache"})
		p.expect(wire.TypeCreateTopicResponse, 4, nil)

		p.send(wire.TypeListTopicsRequest, 5, &quirev1.ListTopicsRequest{After: "a", Limit: 1})
		_, m = p.next()
		if list := m.(*quirev1.ListTopicsResponse); len(list.Topics) != 1 || !list.More {
			t.Errorf("listed %v", list)
		}
		p.send(wire.TypeDescribeTopicRequest, 6, &quirev1.DescribeTopicRequest{Name: "orders"})
		p.expect(wire.TypeDescribeTopicResponse, 6, &quirev1.DescribeTopicResponse{
			Topic: topic,
			Ranges: []*quirev1.Range{{
				Id: 1, LastPosition: 1<<64 - 1, Epoch: 3, StartOffset: 10, EndOffset: 30, Records: 20, Bytes: 2000,
				Segments: []*quirev1.Segment{{Id: 5, Epoch: 3, StartOffset: 10, EndOffset: 30, Sealed: true, Bytes: 2000}},
			}},
		})
		p.send(wire.TypeAlterTopicRequest, 7, &quirev1.AlterTopicRequest{
			Name: "orders", Settings: &quirev1.TopicSettings{Values: map[string]string{"retention-age": "2h"}},
		})
		if _, m = p.next(); m.(*quirev1.AlterTopicResponse).Topic.Settings.Values["retention-age"] != "2h" {
			t.Errorf("altered %v", m)
		}
		p.send(wire.TypeDeleteTopicRequest, 8, &quirev1.DeleteTopicRequest{Name: "orders"})
		p.expect(wire.TypeDeleteTopicResponse, 8, nil)
		p.send(wire.TypeClusterStatusRequest, 8, &quirev1.ClusterStatusRequest{})
		_, m = p.next()
		cluster := m.(*quirev1.ClusterStatusResponse)
		if len(cluster.Problems) != 3 || cluster.Problems[0].Kind != "topics_blocked" {
			t.Errorf("got the problems %v, want three that start with topics_blocked", cluster.Problems)
		}
		cluster.Problems = nil
		if diff := cmp.Diff(&quirev1.ClusterStatusResponse{
			Cluster: "c", Led: true, VotersWanted: 3, Topics: 9, AilingTopics: 1,
			Nodes: []*quirev1.Node{{
				Name: "n1", Store: strings.Repeat("0", 32), Listen: "h:1", Http: "h:2", Peer: "h:3", Alive: true, Role: "leader",
			}},
			Ailing: []*quirev1.TopicHealth{{
				Topic: "orders", Ranges: 5, BlockedRanges: 1, ThinRanges: 2, Segments: 4, ThinSegments: 3, Copies: 1, CopiesWanted: 3,
				NarrowRanges: 1, Zones: 1, ZonesWanted: 2,
			}},
		}, cluster, protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
		p.send(wire.TypeDescribeTopicRequest, 9, &quirev1.DescribeTopicRequest{Name: "orders"})
		p.expectError(9, status.TopicNotFound)
	})
}
