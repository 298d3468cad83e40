package coordinator_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func hasProducer(encoded []byte) bool {
	var r batch.Reader
	if r.Reset(encoded) != nil {
		return false
	}
	_, ok := r.Producer()
	return ok
}

// reject turns claimed records into dead letters, and returns a request that redrives them.
func (d *session) reject(records ...*quirev1.QueueRecord) *quirev1.SettleDeadLettersRequest {
	d.t.Helper()
	d.settle(quirev1.SettleRequest_VERDICT_REJECT, records...)
	eventually(d.t, "the dead letters", func() bool { return d.describe().Dead == uint64(len(records)) })
	return d.redriveOfAll()
}

func (d *session) redriveOfAll() *quirev1.SettleDeadLettersRequest {
	d.t.Helper()
	m := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Redrive: true}
	for _, letter := range d.dead() {
		m.Ids = append(m.Ids, letter.Id)
	}
	return m
}

func (d *session) redrive(m *quirev1.SettleDeadLettersRequest) (unknown []uint32) {
	d.t.Helper()
	return ask[*quirev1.SettleDeadLettersResponse](d, wire.TypeSettleDeadLettersRequest, m).Unknown
}

func (d *session) produceRecord(r *batch.Record) {
	d.t.Helper()
	b := batch.NewBuilder(batch.Options{})
	if err := b.Add(r); err != nil {
		d.t.Fatal(err)
	}
	d.append("t", b)
}

// header returns all values of a record's header, joined by commas.
func header(r *quirev1.QueueRecord, name string) string {
	var all []string
	for _, h := range r.Headers {
		if h.Key == name {
			all = append(all, string(h.Value))
		}
	}
	return strings.Join(all, ",")
}

// wantStream checks that a stream reader receives the given values, in any order.
func (d *session) wantStream(want ...string) {
	d.t.Helper()
	var got []string
	for req := (logreader.FetchRequest{Topic: "t"}); ; {
		page, err := d.Fetch(d.t.Context(), req)
		if err == nil {
			err = page.Each(new(batch.Reader), func(v *batch.View, _ int) error { got = append(got, string(v.Value)); return nil })
		}
		if err != nil {
			d.t.Fatal(err)
		}
		if req.Start = (logreader.Start{Kind: logreader.StartCursor, Cursor: page.Cursor}); page.AtEnd {
			break
		}
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		d.t.Errorf("the stream has %q, want %q", got, want)
	}
}

// wantOtherQueue claims and acknowledges all jobs of a second queue, and checks their number and that its depth agrees.
func (d *session) wantOtherQueue(want int) {
	d.t.Helper()
	ask[*quirev1.AlterQueueResponse](d, wire.TypeAlterQueueRequest, &quirev1.AlterQueueRequest{Topic: "t", Queue: "other"})
	depth := ask[*quirev1.DescribeQueueResponse](d, wire.TypeDescribeQueueRequest, &quirev1.DescribeQueueRequest{Topic: "t", Queue: "other"}).Depth
	jobs := ask[*quirev1.ClaimResponse](d, wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "other", Max: 1000}).Records
	if len(jobs) != want || depth != uint64(want) {
		d.t.Errorf("the other queue has depth %d and the jobs %q, want %d", depth, values(jobs), want)
	}
	for _, job := range jobs {
		m := &quirev1.SettleRequest{Topic: "t", Queue: "other", Verdict: ack, Receipts: []string{job.Receipt}}
		ask[*quirev1.SettleResponse](d, wire.TypeSettleRequest, m)
	}
}

func TestRedriveOfShardedQueueReachesEachPartOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openCut(t)
		d.set("order", "key")
		jobs := oneEach('a', "")
		d.produce("t", jobs...)
		d.redrive(d.reject(d.wantAll(jobs...)...))
		synctest.Wait()
		if depth := d.describe().Depth; depth != 3 {
			t.Errorf("the depth is %d after the redrive, want 3", depth)
		}
		d.settle(ack, d.wantAll(jobs...)...)
		if depth := d.describe().Depth; depth != 0 {
			t.Errorf("the depth is %d at the end", depth)
		}
	})
}

// The retry of an interrupted redrive may select other readers than the first attempt did.
func TestRedriveRetryForOtherReadersDeliversOnce(t *testing.T) {
	for _, firstToAll := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d, b := openFaulty(t, vfs.NewMem())
			d.create("t")
			d.produce("t", "a1")
			d.wantOtherQueue(1)
			m := d.reject(d.await(1)...)
			m.AllReaders = firstToAll
			b.loseResponse.Store(true)
			if _, err := d.Handle(t.Context(), wire.TypeSettleDeadLettersRequest, m); status.CodeOf(err) != status.Unknown {
				t.Fatalf("interrupted redrive: %v", err)
			}
			b.loseResponse.Store(false)
			m.AllReaders = !firstToAll
			d.redrive(m)
			d.settle(ack, d.wantAll("a1")...)
			d.wantAll()
			d.wantOtherQueue(1)
			d.awaitEmpty(letterStores...)
		})
	}
}

func TestRedriveKeepsOriginalIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, key := range [][]byte{nil, []byte("ann")} {
			d := open(t, vfs.NewMem())
			d.create("t")
			d.produceRecord(&batch.Record{Key: key, Value: []byte("book"), Headers: []record.Header{
				record.MessageID("order-1"), {Key: "trace", Value: []byte("x")},
			}})
			claimed := d.await(1)
			id := claimed[0].Id
			for round := range 3 {
				d.redrive(d.reject(claimed...))
				if claimed = d.claim(1, 0); len(claimed) != 1 {
					t.Fatalf("redrive %d was lost", round)
				}
				r := claimed[0]
				if header(r, record.OriginalIDHeader) != id || header(r, record.OriginalMessageIDHeader) != "order-1" || header(r, "trace") != "x" {
					t.Errorf("redrive %d of record %s has headers %v", round, id, r.Headers)
				}
			}
		}
	})
}

func TestJobThatDiesTwiceAtOneTimeIsRedrivenTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		d.produce("t", "a")
		for round := range 200 { // each redrive races with the deletion of the previous one's key
			claimed := d.await(1)
			if len(claimed) != 1 {
				t.Fatalf("redrive %d was lost", round)
			}
			d.redrive(d.reject(claimed...))
		}
	})
}

func TestRedriveInLogWithKeyIndexKeepsIDsAndAddsOriginalOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		_, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"key-index": "true"})
		d.check(err)
		d.produceRecord(&batch.Record{Key: []byte("ann"), Value: []byte("book"), Headers: []record.Header{record.MessageID("order-1")}})
		job := d.await(1)[0]
		for id, round := job.Id, 0; round < 2; round++ {
			d.redrive(d.reject(job))
			job = d.await(1)[0]
			if job.Id != id || header(job, record.OriginalIDHeader) != id ||
				header(job, record.MessageIDHeader) != "order-1" || header(job, record.OriginalMessageIDHeader) != "order-1" {
				t.Errorf("redrive %d of record %s is %v", round, id, job)
			}
		}
	})
}

func TestRedriveUsesNoProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, b := openFaulty(t, vfs.NewMem())
		d.create("t")
		d.produce("t", "a1", "b1", "a2")
		m := d.reject(d.await(3)...)
		m.Ids = append(m.Ids, m.Ids[0], "nonsense")
		if unknown := fmt.Sprint(d.redrive(m)); unknown != "[3 4]" {
			t.Errorf("unknown IDs are %s, want the repeated and the malformed one", unknown)
		}
		d.want(d.claim(10, 0), "a1/1", "b1/1", "a2/1")
		if n := b.producerBatches.Load(); n > 0 {
			t.Errorf("%d appends took a producer slot", n)
		}
	})
}

func TestRedriveAfterQueueIsRecreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.create("t")
		d.produce("t", "a1")
		d.redrive(d.reject(d.await(1)...))
		ask[*quirev1.DeleteReaderResponse](d, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})

		virtual.Sleep(time.Millisecond) // the two dead letters differ only in their time
		original := d.await(2)
		d.want(original, "a1/1")
		d.redrive(d.reject(original...))
		d.want(d.claim(10, 0), "a1/1")
		d.wantStream("a1", "a1", "a1")
	})
}

func TestInterruptedRedriveAppendsOnce(t *testing.T) {
	for _, window := range []string{"0s", "2m"} {
		for _, appended := range []bool{false, true} {
			t.Run(fmt.Sprintf("window=%s/appended=%v", window, appended), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					fs := vfs.NewMem()
					d, b := openFaulty(t, fs)
					if _, err := d.node.Tenants.CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"duplicate-window": window}); err != nil {
						t.Fatal(err)
					}
					d.produce("t", "a1", "a2")
					m := d.reject(d.await(2)...)
					b.loseAppend.Store(!appended)
					b.loseResponse.Store(appended)
					if _, err := d.Handle(t.Context(), wire.TypeSettleDeadLettersRequest, m); status.CodeOf(err) != status.Unknown {
						t.Fatalf("interrupted redrive: %v", err)
					}
					d.close()

					d = openAt(t, fs, 24*time.Hour)
					if unknown := d.redrive(m); len(unknown) > 0 {
						t.Errorf("dead letters %v are gone before their redrive finished", unknown)
					}
					d.settle(ack, d.wantAll("a1", "a2")...)
					d.wantStream("a1", "a1", "a2", "a2")
					d.awaitEmpty(letterStores...)
				})
			})
		}
	}
}

func TestRedriveOfRecordAtHeaderLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		many := func(n int) (headers []record.Header) {
			for i := range n {
				headers = append(headers, record.Header{Key: fmt.Sprint("h", i)})
			}
			return headers
		}
		for name, c := range map[string]struct {
			headers []record.Header
			hasID   bool
		}{
			"room for one header": {many(record.MaxHeaders - 1), true},
			"too many headers":    {many(record.MaxHeaders), false},
			"too many bytes":      {[]record.Header{{Key: "h", Value: make([]byte, record.MaxHeaderBytes-1)}}, false},
		} {
			d := open(t, vfs.NewMem())
			d.create("t")
			d.produceRecord(&batch.Record{Value: []byte("a1"), Headers: c.headers})
			first := d.await(1)
			d.redrive(d.reject(first...))
			again := d.await(1)
			if len(again) != 1 || len(again[0].Headers) < len(c.headers) {
				t.Fatalf("%s: redriven as %v", name, again)
			}
			if id := header(again[0], record.MessageIDHeader); strings.Contains(id, first[0].Id) != c.hasID {
				t.Errorf("%s: message ID is %q", name, id)
			}
		}
	})
}

// The queue writes the dead letter again until it gets a response, which would undo the redrive's deletion.
func TestRedriveWaitsUntilDeadLetterIsConfirmed(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.intercept(func(op operation) error {
			if op.apply(); op.writesLetters() && len(c.letterKeys()) > 0 {
				return errLost
			}
			return nil
		})
		c.settle(reject, c.lease("a"))
		eventually(t, "the dead letter", func() bool { return len(c.letterKeys()) > 0 })
		m := c.redriveOfAll()
		c.wantError(wire.TypeSettleDeadLettersRequest, m, status.Unavailable)
		c.crashAndHeal()
		c.redrive(m)
		c.wantAll("a")
	})
}

func TestIdleQueueKeepsNoRedrivenJobInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := openFaulty(t, vfs.NewMem())
		d.create("t")
		d.produce("t", "a1")
		dead := d.reject(d.wantAll("a1")...)
		virtual.Sleep(time.Minute)
		d.redrive(dead)
		virtual.Sleep(2 * time.Minute)
		if used := d.ReadAheadBytes(); used != 0 {
			t.Errorf("the idle queue has prefetched %d bytes", used)
		}
		d.wantAll("a1")
	})
}
