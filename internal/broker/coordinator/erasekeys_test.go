package coordinator_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func (d *session) alterTopic(settings map[string]string) {
	d.t.Helper()
	_, err := d.Topics.Admin().AlterTopic(d.t.Context(), "t", settings)
	d.check(err)
}

// requestErasure erases the key x from the log.
func (d *session) requestErasure() {
	d.t.Helper()
	id := d.topicID("t")
	d.alterTopic(map[string]string{"segment-age": "1s"})
	virtual.Sleep(5 * time.Second)
	_, err := d.Topics.Propose(d.t.Context(), catalog.EraseKeys{
		Topic: id, Token: ident.NewIncarnation(), Requested: d.Now(), Keys: []catalog.KeyDigest{catalog.DigestKey(id, []byte("x"))},
	})
	d.check(err)
	eventually(d.t, "the sweep", func() bool { return d.TopicInfo(id).Swept() == 1 })
}

func (c *cluster) eraseCopies() {
	c.t.Helper()
	eventually(c.t, "the erasure", func() bool {
		err := c.EraseCopies(c.t.Context(), c.topicID("t"), 1)
		if err != nil {
			c.t.Log(err)
			<-time.After(time.Second)
		}
		return err == nil
	})
	c.wantNoSecret()
}

// keysWith returns the keys of all state stores whose values have the text.
func (c *cluster) keysWith(text string) (keys []string) {
	for _, name := range statestore.AllStores() {
		if !c.KnowsStateStore(name) {
			continue
		}
		for key, value := range c.contents(name) {
			if bytes.Contains(value, []byte(text)) {
				keys = append(keys, name+" "+key)
			}
		}
	}
	return keys
}

func (c *cluster) wantStored(texts ...string) {
	c.t.Helper()
	for _, text := range texts {
		if len(c.keysWith(text)) == 0 {
			c.t.Fatalf("no store has %q", text)
		}
	}
}

func (c *cluster) wantNoSecret() {
	c.t.Helper()
	if keys := c.keysWith("secret"); len(keys) > 0 {
		c.t.Fatalf("the erased data is still in %q", keys)
	}
}

func TestKeyErasureRemovesEveryCopyAndNothingElse(t *testing.T) {
	for name, prepare := range map[string]func(*cluster){
		"loaded":   func(*cluster) {},
		"paused":   func(c *cluster) { c.setPaused(true) },
		"unloaded": (*cluster).crash,
		"moved":    func(c *cluster) { c.mustMove(1, 2) },
		"sharded":  func(c *cluster) { newWorker(c).shardQueue() },
	} {
		t.Run(name, func(t *testing.T) {
			withConfiguredCluster(t, coordinator.Config{MaxStored: 200, MinBaseBytes: 1}, func(t *testing.T, c *cluster) {
				w, padding := newWorker(c), strings.Repeat(".", 100<<10)
				ids := w.rejectAll("x secret letter", "x secret large letter"+padding, "a letter"+padding, "x secret redriven")
				w.settleLetter(ids, "x secret redriven", true)
				c.failWith("secret of a retry", time.Minute, c.await(1)...)
				c.enqueue(time.Minute, "x secret delayed", "x secret in chunks"+padding, "b delayed")
				c.enqueue(0, "x secret leased")
				c.failWith("secret in the state", 0, c.await(1)...)
				c.claim(1, time.Hour)
				virtual.Sleep(time.Second)
				prepare(c)
				c.wantStored("secret letter", "secret large", "secret redriven", "secret of a retry", "secret delayed", "secret in chunks", "secret in the state")
				c.requestErasure()
				c.enqueue(time.Minute, "x newer")
				c.eraseCopies()
				if d := w.describe(); d.Depth != 2 || d.Dead != 1 || d.Missed != 4 || w.letters()["a letter"+padding] == "" {
					t.Errorf("after the erasure: %v", d)
				}
				c.crash()
				c.setPaused(false)
				virtual.Sleep(time.Minute)
				w.ackAll("b delayed", "x newer")
				c.wantNoSecret()
			})
		})
	}
}

func TestKeyErasureKeepsLeaseAndCopyOfJobInSamePage(t *testing.T) {
	withExpiringLog(t, func(t *testing.T, c *cluster) {
		ids := c.enqueue(0, "a", "x secret")
		c.failWith("first", 15*time.Second, c.await(2)...)
		c.expireLog(ids[1])
		virtual.Sleep(15 * time.Second)
		jobs := c.claim(2, time.Hour)
		c.requestErasure()
		c.eraseCopies()
		if c.settle(ack, jobs[1]) != 1 || c.confirms(reject, jobs[1]) {
			t.Error("the erased job still has its lease")
		}
		c.failWith("second", 0, jobs[0])
		c.crash()
		c.wantErrors(ids[0], "1 unnamed first", "2  second") // a handover does not keep the names of consumers
		c.want(c.await(2), "a/3")
		c.wantNoSecret()
	})
}

func TestErasedRetryReleasesItsKeyInShardedQueue(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.set("order", "key")
		c.enqueue(0, "x secret")
		c.failWith("secret", time.Hour, c.await(1)...)
		newWorker(c).shardQueue()
		c.requestErasure()
		c.enqueue(0, "x newer")
		c.readAll()
		c.eraseCopies()
		newWorker(c).ackAll("x newer")
	})
}

func TestRedriveDoesNotAppendErasedRecord(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		newWorker(c).rejectAll("a", "x secret")
		c.requestErasure()
		c.redrive(c.redriveOfAll())
		c.wantStream("a", "a")
		c.wantAll("a")
		c.wantNoSecret()
	})
}

func TestKeyErasureCoversKeysOfOlderReleases(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *cluster) {
		c.enqueue(time.Minute, "a", "x secret")
		c.downgrade(0)
		c.requestErasure()
		c.wantStored("secret")
		c.eraseCopies()
		virtual.Sleep(time.Minute)
		newWorker(c).ackAll("a")
	})
}

// The large value is stored, and the rest of the dead letter arrives after the erasure.
func TestKeyErasureStopsHalfWrittenDeadLetter(t *testing.T) {
	withConfiguredCluster(t, coordinator.Config{MaxStored: 1}, func(t *testing.T, c *cluster) {
		arrive := make(chan struct{})
		c.intercept(func(op operation) error {
			if op.writesLetters() && slices.ContainsFunc(op.ops, func(w leader.KeyWrite) bool { return bytes.Contains(w.Value, []byte("secret reason")) }) {
				select {
				case <-arrive:
				case <-t.Context().Done():
				}
			}
			op.apply()
			return nil
		})
		c.enqueue(0, "x secret value")
		c.rejectWithReason("secret reason", c.await(1)...)
		c.requestErasure()
		c.wantStored("secret value")
		c.eraseCopies()
		close(arrive)
		virtual.Sleep(time.Second)
		c.wantNoSecret()
	})
}

func TestKeyErasureSurvivesEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		c, w := r.cluster, newWorker(r.cluster)
		faulty := c.interceptor.Swap(nil)
		w.rejectAll("a", "x secret letter")
		c.enqueue(time.Minute, "b", "x secret delayed")
		c.readAll()
		c.requestErasure()
		c.interceptor.Store(faulty)
		c.eraseCopies()
		r.finish()
		c.wantNoSecret()
		virtual.Sleep(time.Minute)
		if w.ackAll("b"); len(w.letters()) != 1 {
			t.Errorf("the dead letters are %v", w.letters())
		}
	})
}

func TestAwaitTransactionsWaitsOnlyForEffectsOnItsTopic(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a")
		outcome := d.stall(adding(3, d.await(1)...))
		d.check(d.AwaitTransactions(t.Context(), d.topicID("state")))
		if err := d.AwaitTransactions(t.Context(), d.topicID("sums")); status.CodeOf(err) != status.Unavailable {
			t.Errorf("while the transaction is stuck: %v", err)
		}
		d.broker.stalled.Store(false)
		d.check(d.AwaitTransactions(t.Context(), d.topicID("sums")))
		if d.statesHave("sums") {
			t.Error("the transaction is still stored")
		}
		d.wantSum(3)
		<-outcome
	})
}
