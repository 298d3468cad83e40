//go:build ci

package backup_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/embedded"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func ok[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// produceJobs appends the next n numbers, with one of keys keys each, or without a key.
func (c *cluster) produceJobs(n, keys int) []string {
	records := make([]record.Record, n)
	for i := range records {
		if records[i].Value = fmt.Append(nil, c.n); keys > 0 {
			records[i].Key = fmt.Append(nil, "k", c.n%keys)
		}
		c.n++
	}
	return ok(c.ProduceIDs(c.t.Context(), "orders", records...))
}

// deleteAndRestore backs the cluster up, deletes a topic, and restores it.
func (c *cluster) deleteAndRestore(to backup.TopicTarget) backup.Copy {
	c.t.Helper()
	dir := backup.NewDir(newDisk(), "/b")
	create(c.t, dir, c, archive.Config{})
	to.Client, to.Topic = cmp.Or(to.Client, c.Client), cmp.Or(to.Topic, "orders")
	if to.Scratch == "" {
		to.ScratchFS = newDisk()
	}
	must(c.t, c.Admin().DeleteTopic(c.t.Context(), to.Topic))
	return ok(dir.RestoreTopics(c.t.Context(), to)).Topics[0]
}

// settleJobs passes each job to settle until none arrives for two seconds. It acknowledges those for which that returns true.
func settleJobs(t *testing.T, q *client.Queue, settle func(client.Job) bool) {
	t.Helper()
	for {
		jobs := ok(q.Claim(t.Context(), client.MaxClaim, client.ClaimMaxWait(2*time.Second), client.ClaimLease(time.Hour)))
		if len(jobs) == 0 {
			return
		}
		var done []string
		for _, j := range jobs {
			if settle(j) {
				done = append(done, j.Receipt)
			}
		}
		if len(done) > 0 {
			must(t, q.Ack(t.Context(), done...))
		}
	}
}

func finishJobs(t *testing.T, q *client.Queue) (values []string) {
	t.Helper()
	settleJobs(t, q, func(j client.Job) bool {
		values = append(values, string(j.Value))
		return true
	})
	return values
}

func sorted(values []string) []string { return slices.Sorted(slices.Values(values)) }

func expect(t *testing.T, what string, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("%s = %v, want %s", what, got, want)
	}
}

// forEachShape runs a test on logs of several kinds. grow adds a range, if the kind has several.
func forEachShape(t *testing.T, test func(t *testing.T, c *cluster, grow func())) {
	for name, settings := range map[string][]string{"plain": nil, "split": nil, "partitions": {"partitions", "2"}, "compact": {"partitions", "2", "compact", "true"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, partitions := newInMemory(t, nil, settings...), 2
				test(t, c, func() {
					if partitions++; settings != nil {
						c.alterOrders(client.TopicSettings{}.Partitions(partitions))
					} else if name == "split" {
						must(t, c.Admin().SplitTopic(t.Context(), "orders", nil))
					}
				})
			})
		})
	}
}

func TestRestoredQueueRunsOnlyUnfinishedJobs(t *testing.T) {
	forEachShape(t, func(t *testing.T, c *cluster, grow func()) {
		ctx, q := t.Context(), c.Queue("orders", "q")
		settings := ok(q.Alter(ctx, map[string]string{"max-rate": "100/s", "max-attempts": "7"}))
		ok(c.Produce(ctx, "orders", record.Record{Key: []byte("d"), Value: []byte("delayed"), NotBefore: time.Now().Add(2 * time.Minute)}))
		c.produceJobs(20, 100)
		grow()
		c.produceJobs(20, 100)
		settleJobs(t, q, func(j client.Job) bool {
			switch string(j.Value) {
			case "3", "25": // stays leased
			case "5":
				must(t, q.NackWithReason(ctx, "busy", 2*time.Minute, j.Receipt))
			case "7":
				must(t, q.RejectWithReason(ctx, "bad", j.Receipt))
			default:
				return true
			}
			return false
		})
		grow()
		ok(q.CancelJob(ctx, c.produceJobs(5, 100)[2]))

		done := c.deleteAndRestore(backup.TopicTarget{Progress: func(_, _ uint64) {
			if jobs, err := q.Claim(ctx, 10); len(jobs) > 0 || err != nil {
				t.Errorf("a worker got %d jobs during the restore, %v", len(jobs), err)
			}
		}})
		expect(t, "result", fmt.Sprint(done.Readers, done.Warnings), "[{queue q false}] []")
		d := ok(q.Describe(ctx))
		expect(t, "settings", d.Settings, fmt.Sprint(settings))
		expect(t, "dead", d.Dead, "1")
		expect(t, "due jobs", sorted(finishJobs(t, q)), "[25 3 40 41 43 44]")
		var history []any
		for j, err := range q.Jobs(ctx, client.ListRetrying) {
			history = append(history, string(ok(j, err).Value), j.Attempts, j.Errors[0].Reason)
		}
		for l, err := range q.DeadLetters(ctx) {
			history = append(history, string(ok(l, err).Value), l.Attempts, l.Reason)
			must(t, q.Redrive(ctx, l.ID))
		}
		expect(t, "failed jobs", history, "[5 1 busy 7 1 bad]")
		virtual.Sleep(2 * time.Minute)
		expect(t, "later jobs", sorted(finishJobs(t, q)), "[5 7 delayed]")
	})
}

func TestRestoredQueueKeepsKeyOrderAndPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newInMemory(t, nil), t.Context()
		q := c.Queue("orders", "q")
		ok(q.Alter(ctx, map[string]string{"order": "key"}))
		c.produceJobs(6, 2)
		settleJobs(t, q, func(j client.Job) bool { return string(j.Value) != "0" || q.Nack(ctx, time.Minute, j.Receipt) != nil })
		must(t, q.Pause(ctx))
		c.produceJobs(2, 2)
		c.deleteAndRestore(backup.TopicTarget{})
		expect(t, "jobs while paused", finishJobs(t, q), "[]")
		must(t, q.Resume(ctx))
		expect(t, "jobs before the retry", finishJobs(t, q), "[7]")
		virtual.Sleep(time.Minute)
		expect(t, "jobs after the retry", finishJobs(t, q), "[0 2 4 6]")
	})
}

func TestRestoredQueueHasManyJobsAmongFinishedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil)
		q := c.Queue("orders", "q")
		must(t, c.Admin().SplitTopic(t.Context(), "orders", nil))
		for range 15 {
			c.produceJobs(1000, 0)
		}
		var open []string
		settleJobs(t, q, func(j client.Job) bool {
			leave := bytes.HasSuffix(j.Value, []byte("0"))
			if leave {
				open = append(open, string(j.Value))
			}
			return !leave
		})
		c.deleteAndRestore(backup.TopicTarget{})
		if got := finishJobs(t, q); len(got) != 1500 || !slices.Equal(sorted(got), sorted(open)) {
			t.Errorf("got %d jobs, want the 1500 open ones", len(got))
		}
	})
}

func TestRestoredCacheKeepsJobsWithoutRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t), t.Context()
		ok(c.Admin().CreateTopic(ctx, "prices", client.TopicConfig{Type: client.TopicCache}))
		q := c.Queue("prices", "q")
		ok(q.Alter(ctx, map[string]string{"order": "key"}))
		ok(c.Group("prices", "behind").Reset(ctx, client.FromStart()))
		for _, value := range []string{"done", "dead", "old", "new"} {
			ok(c.Cache("prices").Put(ctx, []byte("tea"), []byte(value)))
		}
		next := func() client.Job {
			return ok(c.Queue("prices", "q").Claim(ctx, 1, client.ClaimMaxWait(time.Minute)))[0]
		}
		must(t, q.Ack(ctx, next().Receipt))
		must(t, q.Reject(ctx, next().Receipt))
		done := c.deleteAndRestore(backup.TopicTarget{Topic: "prices"})
		expect(t, "warnings", done.Warnings, `[group "behind" had unread changes, and a restored cache has no history, so it reads every key again]`)

		expect(t, "state", ok(q.JobStatus(ctx, next().ID)).State, "leased")
		virtual.Sleep(3 * time.Second)
		c.close()
		c.open()
		virtual.Sleep(time.Minute)
		q = c.Queue("prices", "q")
		expect(t, "jobs after a restart", finishJobs(t, q), "[old new]")
		for l, err := range q.DeadLetters(ctx) {
			must(t, q.Redrive(ctx, ok(l, err).ID))
		}
		expect(t, "redriven jobs", finishJobs(t, q), "[dead]")
	})
}

func TestRestoredQueueKeepsLargeDeadLetterOfTrimmedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newInMemory(t, nil, "max-value-bytes", fmt.Sprint(record.MaxValueBound)), t.Context()
		q := c.Queue("orders", "q")
		ok(c.Produce(ctx, "orders", record.Record{Value: make([]byte, record.MaxValueBound)}))
		settleJobs(t, q, func(j client.Job) bool { return q.Reject(ctx, j.Receipt) != nil })
		ok(c.Admin().TrimTopic(ctx, "orders", client.FromEnd()))
		for range 2 {
			expect(t, "warnings", c.deleteAndRestore(backup.TopicTarget{}).Warnings, "[]")
		}
		for l, err := range q.DeadLetters(ctx) {
			must(t, q.Redrive(ctx, ok(l, err).ID))
		}
		if got := finishJobs(t, q); len(got) != 1 || len(got[0]) != record.MaxValueBound {
			t.Errorf("got %d jobs, want the dead letter", len(got))
		}
	})
}

func TestRestoredGroupContinuesAtItsPosition(t *testing.T) {
	forEachShape(t, func(t *testing.T, c *cluster, grow func()) {
		ctx := t.Context()
		for range 2 {
			c.produceJobs(20, 100)
			grow()
		}
		c.produceJobs(20, 100)
		var values []string
		reader := ok(c.Read(ctx, "orders", client.FromStart()))
		for r, err := range reader.All() {
			if values = append(values, string(ok(r, err).Value)); len(values)%15 == 0 {
				ok(c.Group("orders", fmt.Sprint(len(values))).Reset(ctx, client.FromCursor(reader.Cursor())))
			}
		}
		must(t, c.Group("orders", "60").Pause(ctx))
		expect(t, "warnings", c.deleteAndRestore(backup.TopicTarget{}).Warnings, "[]")
		for read := 15; read <= 60; read += 15 {
			d := ok(c.Group("orders", fmt.Sprint(read)).Describe(ctx))
			var rest []string
			for r, err := range ok(c.Read(ctx, "orders", client.FromCursor(d.Cursor))).All() {
				rest = append(rest, string(ok(r, err).Value))
			}
			expect(t, "pause and unread records", fmt.Sprint(d.Paused, sorted(rest)), fmt.Sprint(read == 60, sorted(values[read:])))
		}
	})
}

func TestRestoredKafkaGroupKeepsOffsetsInAllTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newInMemory(t, nil, "partitions", "2"), t.Context()
		ok(c.Admin().CreateTopic(ctx, "other", client.TopicConfig{Settings: client.TopicSettings{}.Partitions(1)}))
		ok(c.Produce(ctx, "other", record.Record{}))
		c.place(1, 0, "a..bc")
		orders, other := c.KafkaGroup("orders", "g"), c.KafkaGroup("other", "g")
		ok(orders.Reset(ctx, client.KafkaReset{Offset: new(int64(4)), Partitions: []int32{1}}))
		ok(other.Reset(ctx, client.KafkaReset{}))
		if got := fmt.Sprint(c.restoreAgain(c.Client).Warnings); !strings.Contains(got, "were 1=4;") {
			t.Errorf("under another name, the warnings are %s", got)
		}
		done := c.deleteAndRestore(backup.TopicTarget{Progress: func(_, _ uint64) { ok(other.Reset(ctx, client.KafkaReset{To: client.FromEnd()})) }})
		expect(t, "result", fmt.Sprint(done.Readers, done.Warnings), "[{Kafka group g false}] []")
		p := ok(orders.Describe(ctx)).Partitions
		expect(t, "offsets", []int64{p[0].Offset, p[1].Offset, ok(other.Describe(ctx)).Partitions[0].Offset}, "[-1 4 1]")
	})
}

func TestInexactQueueStaysPausedInOlderCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil, "partitions", "1")
		q := c.Queue("orders", "q")
		c.place(0, 0, "a..bc.d")
		settleJobs(t, q, func(j client.Job) bool { return string(j.Value) != "b" })
		done := c.deleteAndRestore(backup.TopicTarget{Client: c.asOlderCluster()})
		if !strings.Contains(fmt.Sprint(done.Warnings), "would run 2 finished jobs") || len(finishJobs(t, q)) > 0 {
			t.Errorf("want a warning and a paused queue, got %+v", done)
		}
		must(t, q.Resume(t.Context()))
		expect(t, "jobs", finishJobs(t, q), "[b c d]")
	})
}

func TestRecordsAreRestoredWithoutScratchSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, to := newInMemory(t, nil), backup.TopicTarget{Scratch: t.TempDir() + "/missing"}
		c.produceJobs(3, 0)
		expect(t, "warnings without readers", c.deleteAndRestore(to).Warnings, "[]")
		finishJobs(t, c.Queue("orders", "q"))
		if done := c.deleteAndRestore(to); done.Records != 3 || !strings.Contains(fmt.Sprint(done.Warnings), "repeat finished work") {
			t.Errorf("want the records and a warning, got %+v", done)
		}
	})
}

func restoredJob(inRange, offset uint64) []byte {
	job := &quirev1.RestoredJob{Range: inRange, Offset: offset, Record: &quirev1.QueueRecord{Value: []byte("x")}}
	return ok((&quirev1.RestoredJobs{Jobs: []*quirev1.RestoredJob{job}}).MarshalVT())
}

func TestRestoringJobsIsValidatedAndIdempotent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newInMemory(t, nil), t.Context()
		q, unread := c.Queue("orders", "q"), ok(queue.PlaceOfID(c.produceJobs(1, 0)[0]))
		restore := func(inRange, offset uint64) error {
			return c.Admin().RestoreJobs(ctx, "orders", "q", restoredJob(inRange, offset))
		}
		ok(q.Alter(ctx, nil))
		expect(t, "running queue", status.CodeOf(restore(0, 1)), fmt.Sprint(status.ConditionFailed))
		must(t, q.Pause(ctx))
		expect(t, "no location", status.CodeOf(restore(0, 0)), fmt.Sprint(status.InvalidArgument))
		expect(t, "unread record", status.CodeOf(restore(uint64(unread.Range), uint64(unread.Offset))), fmt.Sprint(status.InvalidArgument))
		must(t, errors.Join(restore(0, 1), restore(0, 1), q.Resume(ctx)))
		expect(t, "depth", ok(q.Describe(ctx)).Depth, "2")
		expect(t, "jobs", sorted(finishJobs(t, q)), "[0 x]")
	})
}

func TestRestoringJobsNeedsManageAndWrite(t *testing.T) {
	c, ctx := newSecuredCluster(t), t.Context()
	q := c.admin.Queue("acme/default/orders", "q")
	ok(q.Alter(ctx, nil))
	must(t, q.Pause(ctx))
	for i, allow := range [][]string{{"write:orders"}, {"manage:orders"}, {"write:orders", "manage:orders"}} {
		url := grant(t, c.admin, client.Access{Name: fmt.Sprint("mover", i), Tenant: "acme", Allow: allow})
		err := dial(t, url).Admin().RestoreJobs(ctx, "orders", "q", restoredJob(0, 1))
		if len(allow) == 2 && err != nil || len(allow) == 1 && status.CodeOf(err) != status.NotPermitted {
			t.Errorf("with %v: %v", allow, err)
		}
	}
}

// shardingHost makes a single broker divide every queue that is in use into three shards.
type shardingHost struct{ coordinator.Broker }

func (shardingHost) NodeCount() int     { return 3 }
func (shardingHost) NodeName() string   { return "n" }
func (shardingHost) BusyQueueRate() int { return 0 }

func TestRestoredQueueHasJobsOfAllShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := ok(embedded.Open(node.Config{
			Dir: "/data", FS: newDisk(), Coordinator: coordinator.Config{BusyFor: 1},
			CoordinatorHost: func(b *node.Broker) coordinator.Broker { return shardingHost{b.Host} },
		}))
		defer b.Close()
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return b.Dial(ctx) }
		c := &cluster{t: t, Client: ok(client.Dial(ctx, embedded.Addr, client.WithDialer(dial)))}
		defer c.Close()
		ok(c.Admin().CreateTopic(ctx, "orders", client.TopicConfig{}))
		q := c.Queue("orders", "q")
		for c.n == 0 || len(ok(q.Describe(ctx)).Brokers) < 3 {
			if c.produceJobs(30, 30); c.n > 10_000 {
				t.Fatal("the queue was not sharded")
			}
			for _, j := range ok(q.Claim(ctx, 100, client.ClaimMaxWait(time.Second))) {
				must(t, q.Ack(ctx, j.Receipt))
			}
			virtual.Sleep(300 * time.Millisecond)
		}
		c.produceJobs(100, 100)
		var open []string
		dead := 0
		settleJobs(t, q, func(j client.Job) bool {
			switch j.Value[len(j.Value)-1] {
			case '0':
				dead++
				must(t, q.Reject(ctx, j.Receipt))
			case '1':
				must(t, q.Nack(ctx, time.Minute, j.Receipt))
				fallthrough
			case '2':
				open = append(open, string(j.Value))
			default:
				return true
			}
			return false
		})
		expect(t, "warnings", c.deleteAndRestore(backup.TopicTarget{}).Warnings, "[]")
		virtual.Sleep(time.Minute)
		expect(t, "jobs", sorted(finishJobs(t, q)), fmt.Sprint(sorted(open)))
		expect(t, "dead letters", ok(q.Describe(ctx)).Dead, fmt.Sprint(dead))
	})
}

func TestRestoredGroupWithholdsRecordsFromMemberUntilPositioned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newInMemory(t, nil), t.Context()
		g := c.Group("orders", "g")
		must(t, c.Admin().SplitTopic(ctx, "orders", nil))
		c.produceJobs(10, 10)
		ok(g.Reset(ctx, client.FromEnd()))
		c.produceJobs(4, 10)
		polling, stop := context.WithTimeout(ctx, time.Minute)
		defer stop()
		read, joined := make(chan []string), false
		c.deleteAndRestore(backup.TopicTarget{Progress: func(_, _ uint64) {
			if !joined {
				joined = true
				member := ok(g.Join(ctx))
				go func() {
					var values []string
					for polling.Err() == nil {
						records, _ := member.Poll(polling) // the reset fences the member, which joins again
						for _, r := range records {
							values = append(values, string(r.Value))
						}
						<-time.After(100 * time.Millisecond)
					}
					read <- values
				}()
			}
			<-time.After(time.Second)
		}})
		expect(t, "records", sorted(<-read), "[10 11 12 13]")
	})
}

func TestRestoreWithoutPermissionToReadWarns(t *testing.T) {
	c, ctx := newSecuredCluster(t), t.Context()
	ok(c.admin.Queue("acme/default/orders", "q").Alter(ctx, nil))
	dir := backup.NewDir(newDisk(), "/b")
	ok(dir.Create(ctx, c.admin.Admin(), archive.Config{}))
	url := grant(t, c.admin, client.Access{Name: "mover", Tenant: "acme", Allow: []string{"write:again", "manage:again"}})
	done := ok(dir.RestoreTopics(ctx, backup.TopicTarget{Client: dial(t, url), Topic: "acme/default/orders", As: "again", ScratchFS: newDisk()}))
	if got := fmt.Sprint(done.Topics[0].Warnings); !strings.Contains(got, `queue "q" is not restored, and is left paused`) {
		t.Errorf("the warnings are %s", got)
	}
}
