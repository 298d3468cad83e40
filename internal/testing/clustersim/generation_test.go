//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// generation is one round of the aging scenario. It uses names that no other generation has, and leaves nothing behind
// that should last.
type generation struct {
	*client.Client
	w     *world
	name  string
	redis redisClient
}

// createLastingTopics creates the topics that all generations share.
func (w *world) createLastingTopics() {
	w.createTopic("events", client.TopicLog, "retention-age=30s")
	w.createTopic("archive", client.TopicLog, "retention-age=30s", "local-bytes=1", "segment-age=1s")
	w.createTopic("history", client.TopicLog, "retention-age=30s", "key-index=true")
	w.createTopic("partitioned", client.TopicLog, "retention-age=30s", "partitions=2")
	w.createTopic("sessions", client.TopicCache)
	w.createTopic("rates", client.TopicCounter)
	w.configureQueue("events", false)
}

func (g *generation) run(ctx context.Context) {
	for _, step := range []func(context.Context) error{g.useKeys, g.useProducers, g.useLastingReaders, g.useTopics, g.useRedis, g.useKafka, g.useKafkaTxns} {
		g.w.must(step(ctx))
	}
}

func (g *generation) key(i int) []byte { return fmt.Appendf(nil, "%s-%d", g.name, i) }

// useKeys writes keys that expire or are deleted, with message IDs and in a transaction.
func (g *generation) useKeys(ctx context.Context) error {
	var errs []error
	for i := range 4 {
		id, ttl := client.MessageID(g.name), client.TTL(2*time.Second)
		_, putErr := g.Cache("sessions").Put(ctx, g.key(i), make([]byte, 2000), id, ttl)
		_, addErr := g.Counter("rates").Add(ctx, g.key(i), 1, id, ttl)
		errs = append(errs, putErr, addErr)
	}
	var tx client.Tx
	tx.Put("sessions", g.key(4), value(1))
	tx.Add("rates", g.key(4), 1)
	_, err := g.Commit(ctx, &tx, g.name)
	return errors.Join(errors.Join(errs...), err, g.Cache("sessions").Delete(ctx, g.key(4)), g.Counter("rates").Delete(ctx, g.key(4)))
}

// useProducers appends with message IDs, with two sessions of a named producer, and with a producer that is never closed.
func (g *generation) useProducers(ctx context.Context) error {
	var errs []error
	for i, topic := range []string{"events", "events", "archive", "history"} {
		r := record.Record{Key: g.key(i), Value: make([]byte, 1000), Headers: []record.Header{record.MessageID(g.name)}}
		p := g.NewProducer(topic, client.ProducerName(g.name))
		errs = append(errs, p.Send(ctx, r, nil), p.Close(ctx))
	}
	p := g.NewProducer("events")
	return errors.Join(errors.Join(errs...), p.Send(ctx, record.Record{Value: value(1)}, nil), p.Flush(ctx))
}

// useLastingReaders reads a lasting topic through a lasting queue and group, and through new ones that it deletes.
func (g *generation) useLastingReaders(ctx context.Context) error {
	return errors.Join(
		g.work(ctx, "events", "q", true), g.follow(ctx, "events", "g"),
		g.work(ctx, "events", g.name, false), g.Queue("events", g.name).Delete(ctx),
		g.follow(ctx, "events", g.name), g.Group("events", g.name).Delete(ctx))
}

// useTopics creates topics of each kind, and deletes them with their readers, dead letters and delayed jobs.
func (g *generation) useTopics(ctx context.Context) error {
	log, cache, counter := g.name+"-log", g.name+"-cache", g.name+"-counter"
	g.w.createTopic(log, client.TopicLog, "key-index=true")
	g.w.createTopic(cache, client.TopicCache)
	g.w.createTopic(counter, client.TopicCounter)
	g.w.topics = nil
	_, putErr := g.Cache(cache).Put(ctx, g.key(0), value(1), client.MessageID(g.name))
	_, addErr := g.Counter(counter).Add(ctx, g.key(0), 1)
	admin := g.Admin()
	return errors.Join(putErr, addErr, g.work(ctx, log, "q", false), g.follow(ctx, log, "g"), admin.SplitTopic(ctx, cache, nil),
		admin.DeleteTopic(ctx, log), admin.DeleteTopic(ctx, cache), admin.DeleteTopic(ctx, counter))
}

// work adds jobs to a queue, some of them delayed, and settles them in all ways. With drain, it leaves the queue empty.
func (g *generation) work(ctx context.Context, topic, name string, drain bool) error {
	q, now := g.Queue(topic, name), time.Now().Add(g.w.machines[0].skew)
	jobs := []record.Record{{Key: g.key(0)}, {Key: g.key(1)}, {Key: g.key(2)}, {Key: g.key(3), NotBefore: now.Add(10 * time.Minute)}}
	_, err := g.Produce(ctx, topic, jobs...)
	errs := []error{err}
	claimed, err := q.Claim(ctx, 100, client.ClaimConsumer(g.name), client.ClaimMaxWait(5*time.Second))
	if len(claimed) < 3 {
		return fmt.Errorf("claimed %d jobs from %s of %s, want at least 3; error %v", len(claimed), name, topic, err)
	}
	var tx client.Tx
	tx.Add("rates", g.key(5), 1, client.TTL(time.Second))
	var receipts []string
	for _, job := range claimed[2:] {
		receipts = append(receipts, job.Receipt)
	}
	errs = append(errs, claimed[0].Reject(ctx, g.name), claimed[1].Nack(ctx, g.name, time.Minute), q.Commit(ctx, &tx, receipts...))
	if drain {
		_, err := q.DiscardAll(ctx)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// follow joins a group under a new name, commits and leaves.
func (g *generation) follow(ctx context.Context, topic, group string) error {
	m, err := g.Group(topic, group).Join(ctx, client.MemberName(g.name), client.StartAt(client.FromStart()))
	if err != nil {
		return err
	}
	_, err = m.Poll(ctx)
	if _, gap := errors.AsType[*client.GapError](err); gap {
		_, err = m.Poll(ctx)
	}
	return errors.Join(err, m.Commit(ctx), m.Close())
}

// useRedis writes a key that expires, a stream that it deletes, and a lasting stream that it trims.
func (g *generation) useRedis(ctx context.Context) error {
	for _, command := range []string{
		"SET @ v EX 2", "XADD @s * f " + strings.Repeat("x", 24<<10), "XGROUP CREATE @s g 0", "XREADGROUP GROUP g @ STREAMS @s >", "DEL @s",
		"XADD feed MAXLEN 2 * f @", "XGROUP CREATE feed @ 0", "XREADGROUP GROUP @ @ STREAMS feed >", "XGROUP DESTROY feed @",
	} {
		if _, err := g.redis.do(ctx, strings.Fields(strings.ReplaceAll(command, "@", g.name))...); err != nil {
			return fmt.Errorf("%.30s: %w", command, err)
		}
	}
	return nil
}

// useKafka writes with a new idempotent producer, and commits in a new group that nobody deletes.
func (g *generation) useKafka(ctx context.Context) error {
	c := g.w.kafkaClient(g.name, kgo.DefaultProduceTopic("partitioned"), kgo.ConsumeTopics("partitioned"), kgo.ConsumerGroup(g.name))
	if err := c.ProduceSync(ctx, &kgo.Record{Key: g.key(0), Value: value(1)}).FirstErr(); err != nil {
		return err
	}
	return errors.Join(c.PollFetches(ctx).Err(), c.CommitUncommittedOffsets(ctx))
}

// useKafkaTxns commits, aborts and abandons a transaction under a new ID.
func (g *generation) useKafkaTxns(ctx context.Context) error {
	c := g.w.kafkaClient(g.name, kgo.DefaultProduceTopic("partitioned"), kgo.TransactionalID(g.name), kgo.TransactionTimeout(txnTimeout))
	write := func() error {
		return errors.Join(c.BeginTransaction(), c.ProduceSync(ctx, &kgo.Record{Key: g.key(0), Value: value(1)}).FirstErr())
	}
	return errors.Join(write(), c.EndTransaction(ctx, kgo.TryCommit), write(), c.EndTransaction(ctx, kgo.TryAbort), write())
}
