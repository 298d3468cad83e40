//go:build unix

package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quirelog/quire"
	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// TestMain lets the tests start this binary as a relay.
func TestMain(m *testing.M) {
	if os.Getenv("RUN_RELAY") != "" {
		main()
		return
	}
	m.Run()
}

func TestOnlyCommittedRowsAreRelayedInAnyOrderOfIDs(t *testing.T) {
	s := newSystem(t)
	slow, err := s.db.Begin(s.ctx)
	check(t, err)
	defer slow.Rollback(s.ctx)
	_, err = slow.Exec(s.ctx, `INSERT INTO outbox (value) VALUES ('lower ID')`)
	check(t, err)
	s.exec(`BEGIN; INSERT INTO outbox (value) VALUES ('rolled back'); ROLLBACK`)
	s.exec(`INSERT INTO outbox (value) VALUES ('higher ID')`)
	s.expectAfterDrain("higher ID")
	check(t, slow.Commit(s.ctx))
	s.expectAfterDrain("higher ID", "lower ID")
}

func TestRelayKilledBeforeAppendLosesNothing(t *testing.T) {
	s := newSystem(t)
	check(t, s.c.Admin().DeleteTopic(s.ctx, "jobs"))
	s.exec(`INSERT INTO outbox (value) VALUES ('a')`)
	s.killRelayAt(`"jobs"`)
	s.createTopic("jobs", client.TopicLog)
	s.exec(`INSERT INTO outbox (value) VALUES ('b')`)
	s.expectAfterDrain("a", "b")
}

func TestRelayKilledBeforeDeleteRepeatsNothing(t *testing.T) {
	s := newSystem(t)
	s.exec(`CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no deletes'; END $$;
		CREATE TRIGGER fail BEFORE DELETE ON outbox EXECUTE FUNCTION fail()`)
	s.exec(`INSERT INTO outbox (value) VALUES ('a')`)
	s.killRelayAt("no deletes")
	s.exec(`DROP TRIGGER fail ON outbox; INSERT INTO outbox (value) VALUES ('b')`)
	s.expectAfterDrain("a", "b")
}

func TestCompetingRelaysSurviveKills(t *testing.T) {
	const rounds, rowsPerRound = 10, 1000
	s := newSystem(t)
	var want []string
	for round := range rounds {
		s.exec(`INSERT INTO outbox (value) SELECT i::text::bytea FROM generate_series($1::int, $2::int) i`, len(want), len(want)+rowsPerRound-1)
		for range rowsPerRound {
			want = append(want, strconv.Itoa(len(want)))
		}
		_, killFirst := s.startRelay()
		_, killSecond := s.startRelay()
		s.awaitJobs(round*rowsPerRound + rowsPerRound/2)
		killFirst()
		killSecond()
	}
	s.expectAfterDrain(want...)
}

func TestLargestRowsFitInOneBatch(t *testing.T) {
	s := newSystem(t)
	const insert = `INSERT INTO outbox (key, value) SELECT repeat('k', 1024)::bytea, repeat('v', $1)::bytea FROM generate_series(1, $2)`
	if _, err := s.db.Exec(s.ctx, insert, 32769, 1); err == nil {
		t.Error("the table accepted an oversized row")
	}
	s.exec(insert, 32768, batchRows)
	s.expectAfterDrain(slices.Repeat([]string{strings.Repeat("v", 32768)}, batchRows)...)
}

// A system is a PostgreSQL server and a broker, both set up for the relay.
type system struct {
	t   *testing.T
	ctx context.Context
	db  *pgxpool.Pool
	c   *client.Client
	env []string
}

func newSystem(t *testing.T) *system {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	database := startPostgres(t)
	db, err := pgxpool.New(ctx, database)
	check(t, err)
	t.Cleanup(db.Close)
	broker, err := quire.Open(t.TempDir(), quire.WithListener("127.0.0.1:0"))
	check(t, err)
	t.Cleanup(func() { check(t, broker.Close()) })
	c, err := broker.Client(ctx)
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	s := &system{t, ctx, db, c, []string{"RUN_RELAY=1", "DATABASE_URL=" + database, "QUIRE_ADDR=" + broker.Addr().String()}}
	schema, err := os.ReadFile("schema.sql")
	check(t, err)
	s.exec(string(schema))
	s.createTopic("relays", client.TopicCache)
	s.createTopic("jobs", client.TopicLog)
	return s
}

func (s *system) exec(sql string, args ...any) {
	s.t.Helper()
	_, err := s.db.Exec(s.ctx, sql, args...)
	check(s.t, err)
}

func (s *system) createTopic(name, kind string) {
	s.t.Helper()
	_, err := s.c.Admin().CreateTopic(s.ctx, name, client.TopicConfig{Type: kind})
	check(s.t, err)
}

// startRelay starts a process, and returns its log and a function that sends it SIGKILL.
func (s *system) startRelay() (lines *bufio.Scanner, kill func()) {
	cmd := exec.CommandContext(s.ctx, os.Args[0])
	cmd.Env = s.env
	stderr, err := cmd.StderrPipe()
	check(s.t, err)
	check(s.t, cmd.Start())
	kill = func() {
		check(s.t, cmd.Process.Kill())
		_ = cmd.Wait() // reports the signal
	}
	s.t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return bufio.NewScanner(stderr), kill
}

// killRelayAt starts a relay, and kills it once it has logged the text.
func (s *system) killRelayAt(text string) {
	s.t.Helper()
	lines, kill := s.startRelay()
	for lines.Scan() {
		if strings.Contains(lines.Text(), text) {
			kill()
			return
		}
		s.t.Log(lines.Text())
	}
	s.t.Fatalf("the relay did not log %s", text)
}

// awaitJobs waits until the topic has at least n jobs.
func (s *system) awaitJobs(n int) {
	s.t.Helper()
	for from := client.FromStart(); n > 0; {
		page, err := s.c.Fetch(s.ctx, "jobs", from, client.FetchMaxWait(time.Minute))
		check(s.t, err)
		n -= len(page.Records)
		from = client.FromCursor(page.Cursor)
	}
}

// expectAfterDrain relays all committed rows, and checks that the topic then has each wanted job once.
func (s *system) expectAfterDrain(want ...string) {
	s.t.Helper()
	for {
		n, err := relayBatch(s.ctx, s.db, s.c)
		if status.CodeOf(err) == status.ConditionFailed {
			continue // the last request of a killed relay was still in flight
		}
		check(s.t, err)
		if n == 0 {
			break
		}
	}
	s.awaitJobs(len(want))
	reader, err := s.c.Read(s.ctx, "jobs", client.FromStart())
	check(s.t, err)
	var got []string
	for job, err := range reader.All() {
		check(s.t, err)
		got = append(got, string(job.Value))
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		s.t.Fatalf("the topic has %d jobs, want %d; the first are %.20q", len(got), len(want), got[:min(len(got), 5)])
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
