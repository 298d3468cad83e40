//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/keyhistory"
	"github.com/quirelog/quire/record"
)

// indexedWorkload uses a log with a key index as a cache, and checks that the log keeps every write.
func indexedWorkload(w *world) {
	const topic = "indexed"
	w.createTopic(topic, client.TopicLog, "key-index=true")
	history := w.checkLinearizable(topic, client.TopicLog)
	w.expireKeys(topic)
	w.finally("history", func(ctx context.Context) error {
		records, err := w.readAll(ctx, topic)
		if err != nil {
			return err
		}
		return checkKeyRecords(*history, records)
	})
}

func (w *world) readAll(ctx context.Context, topic string) ([]record.Record, error) {
	r, err := w.admin.Read(ctx, topic, client.FromStart())
	if err != nil {
		return nil, err
	}
	return client.Collect(r.All())
}

// checkKeyRecords returns an error unless each successful write has one record, and each rejected one none.
func checkKeyRecords(history []keyhistory.Operation, records []record.Record) error {
	type write struct{ key, value string } // the value of a put is unique, and that of a delete is empty
	stored, least, most := map[write]int{}, map[write]int{}, map[write]int{}
	for _, r := range records {
		stored[write{string(r.Key), string(r.Value)}]++
	}
	for _, op := range history {
		switch x := (write{op.Key, op.Value}); {
		case !op.Writes():
		case op.Outcome == keyhistory.Succeeded:
			least[x]++
			most[x]++
		case op.Outcome == keyhistory.Unknown:
			most[x]++
		}
	}
	for _, op := range history {
		if x := (write{op.Key, op.Value}); op.Writes() && (stored[x] < least[x] || stored[x] > most[x]) {
			return fmt.Errorf("the log has %d records of %+v, want %d to %d", stored[x], x, least[x], most[x])
		}
	}
	return nil
}

// indexedCommitWorkload increments keys of a log in conditional transactions, which also append to that log and delete
// from it. The log must have each increment once, in order, together with its other effects.
func indexedCommitWorkload(w *world) {
	const topic = "ledger"
	w.createTopic(topic, client.TopicLog, "key-index=true")
	keys := []string{"hot0", "hot1", "hot2", "hot3"}
	for i := range 2 {
		a := w.actor(fmt.Sprint("bookkeeper", i))
		w.repeat(func(ctx context.Context) {
			a.retryConflicts(func() error { return a.commitEntry(ctx, topic, pick(keys...)) })
		})
	}
	w.finally("not-atomic", func(ctx context.Context) error {
		records, err := w.readAll(ctx, topic)
		if err != nil {
			return err
		}
		counts := map[string]int{}
		for _, r := range records {
			key := string(r.Key)
			if counts[key]++; len(key) == len(keys[0]) && number(r.Value) != counts[key] {
				return fmt.Errorf("record %d of %s has the value %d", counts[key], key, number(r.Value))
			}
		}
		for _, key := range keys {
			if n := counts[key]; counts[key+"-entry"] != 2*n || counts[key+"-copy"] != n {
				return fmt.Errorf("%s has %d increments, %d records of its entry and %d copies", key, n, counts[key+"-entry"], counts[key+"-copy"])
			}
			if _, found, err := w.admin.Cache(topic).Get(ctx, []byte(key+"-entry")); found || err != nil {
				return fmt.Errorf("the entry of %s was not deleted last, error %v", key, err)
			}
		}
		return nil
	})
}

func (a *actor) commitEntry(ctx context.Context, topic, key string) error {
	old, version, err := nativeRegisters{a.Cache(topic)}.load(ctx, key)
	if err != nil {
		return err
	}
	var tx client.Tx
	next := value(number(old) + 1)
	tx.Put(topic, []byte(key), next, ifUnchanged(version))
	tx.Append(topic, record.Record{Key: []byte(key + "-entry"), Value: next})
	tx.Put(topic, []byte(key+"-copy"), next)
	tx.Delete(topic, []byte(key+"-entry"))
	_, err = a.Commit(ctx, &tx, fmt.Sprint(rand.Uint64()))
	return err
}
