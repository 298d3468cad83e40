// Outbox relays jobs from a PostgreSQL table to a topic. An application inserts a row in its own transaction, and the job
// is enqueued exactly once if that transaction commits. Any number of relays may run, and be killed at any time.
//
//	psql "$DATABASE_URL" -f outbox/schema.sql
//	quire topic create relays --type cache
//	quire topic create jobs
//	go run ./outbox
//
// The relay does not remember the highest ID that it has sent, because a row with a lower ID can commit later. It labels
// some rows as a batch, appends them to the topic, and deletes them. The append also stores the label in a cache, which
// tells a restarted relay whether the batch was sent.
package main

import (
	"context"
	"crypto/rand"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// relayKey is the cache key with the label of the last batch that was sent. Each outbox table needs its own.
	relayKey     = "outbox"
	batchRows    = 100
	pollInterval = 200 * time.Millisecond
)

type row struct {
	Batch      string
	Key, Value []byte
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	db, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	c, err := client.Dial(ctx, os.Getenv("QUIRE_ADDR"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for ctx.Err() == nil {
		n, err := relayBatch(ctx, db, c)
		// A failed condition means that another relay was faster.
		if err != nil && ctx.Err() == nil && status.CodeOf(err) != status.ConditionFailed {
			log.Printf("relay: %v", err)
		}
		if err != nil || n == 0 {
			time.Sleep(pollInterval)
		}
	}
}

// relayBatch moves one batch to the topic, and returns its number of rows. It is safe to repeat after any failure.
func relayBatch(ctx context.Context, db *pgxpool.Pool, c *client.Client) (int, error) {
	// The label must be read before the batch. If another relay sends anything after this, the condition below fails.
	sent, found, err := c.Cache("relays").Get(ctx, []byte(relayKey))
	if err != nil {
		return 0, err
	}
	rows, err := currentBatch(ctx, db)
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	label := rows[0].Batch
	if string(sent.Value) != label {
		unchanged := client.IfAbsent()
		if found {
			unchanged = client.IfVersion(sent.Version)
		}
		var tx client.Tx
		tx.Put("relays", []byte(relayKey), []byte(label), unchanged)
		for _, r := range rows {
			tx.Append("jobs", record.Record{Key: r.Key, Value: r.Value})
		}
		// The condition prevents duplicates, and unlike a message ID it never expires. Any new ID will do.
		if _, err := c.Commit(ctx, &tx, rand.Text()); err != nil {
			return 0, err
		}
	}
	_, err = db.Exec(ctx, `DELETE FROM outbox WHERE batch = $1`, label)
	return len(rows), err
}

// currentBatch returns the labelled rows. If there are none, it first labels the oldest rows. The lock ensures that there
// is only one batch at a time, and does not block the application's inserts.
func currentBatch(ctx context.Context, db *pgxpool.Pool) (rows []row, err error) {
	var statements pgx.Batch
	statements.Queue(`SELECT pg_advisory_xact_lock('outbox'::regclass::bigint)`)
	statements.Queue(`UPDATE outbox SET batch = $1
		WHERE id IN (SELECT id FROM outbox ORDER BY id LIMIT $2)
		AND NOT EXISTS (SELECT FROM outbox WHERE batch IS NOT NULL)`, rand.Text(), batchRows)
	statements.Queue(`SELECT batch, key, value FROM outbox WHERE batch IS NOT NULL ORDER BY id`).Query(func(result pgx.Rows) (err error) {
		rows, err = pgx.CollectRows(result, pgx.RowToStructByPos[row])
		return err
	})
	// At this isolation level, the statements after the lock see what its previous holder has committed.
	err = pgx.BeginTxFunc(ctx, db, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		return tx.SendBatch(ctx, &statements).Close()
	})
	return rows, err
}
