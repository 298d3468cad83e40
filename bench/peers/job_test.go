package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/cli/bench"
)

// TestJetStreamModesWriteAndVerify briefly runs each JetStream mode.
func TestJetStreamModesWriteAndVerify(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "nats-server")
	if out, err := exec.Command("go", "build", "-o", program, natsServer).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, c := range comparisons() {
		j, ok := c.Peer.(job)
		if !ok || c.Shape == "batched-4k" {
			continue // not JetStream, or the same code path as "batched"
		}
		j.Always, j.Records, j.Seed, j.Server, j.Dir = c.always(), 1500, 7, program, dir
		t.Run(c.Name(), func(t *testing.T) {
			r, err := j.run(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			want := j.Records * uint64(max(j.Subscribers, 1))
			if r.Operations != want || !r.Verified || r.P50 <= 0 || r.PerSecond <= 0 || r.CPU == nil {
				t.Errorf("%+v, want %d operations, verified", r, want)
			}
		})
	}
}

// TestRedisJobMeasuresKeys needs an installed redis-server, as the comparison does.
func TestRedisJobMeasuresKeys(t *testing.T) {
	program, err := exec.LookPath(redisServer)
	if err != nil {
		t.Fatal(err)
	}
	for _, counters := range []bool{false, true} {
		j := redisJob{
			Counters: counters, Payload: 64, Writers: 8, InFlight: 16, Connections: 2,
			runFields: runFields{Duration: 100 * time.Millisecond, Seed: 7, Server: program, Dir: t.TempDir()},
		}
		r, err := j.run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if r.Operations == 0 || r.KeyedTimes.Writes == 0 || r.P50 <= 0 || !r.Verified {
			t.Errorf("%+v", r)
		}
	}
}

// installedRabbit skips the test unless rabbitmq-server is installed. It is optional because it pulls in Erlang.
func installedRabbit(t *testing.T) string {
	program, _, err := findRabbit("")
	if err != nil {
		t.Skip(err)
	}
	return program
}

func TestRabbitMQJobDrainsQueue(t *testing.T) {
	j := rabbitJob{
		Payload: 64, Workers: 3, Batch: 10, Connections: 2, Records: 1500,
		runFields: runFields{Seed: 7, Server: installedRabbit(t), Dir: t.TempDir()},
	}
	r, err := j.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r.Operations != j.Records || r.Left != 0 || r.P50 <= 0 || *r.CPU <= 0 || !r.Verified {
		t.Errorf("%+v", r)
	}
}

// TestLostMessageIsDetected runs a job whose ledger has one message
// more than was written.
func TestLostMessageIsDetected(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "nats-server")
	if out, err := exec.Command("go", "build", "-o", program, natsServer).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p, err := job{
		Mode: modeAsync, Payload: 64, InFlight: 10, Connections: 1, Records: 100, runFields: runFields{Server: program, Dir: dir},
	}.start(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	p.ledger.Sending(0)
	if _, err := p.measure(t.Context()); err == nil || !strings.Contains(err.Error(), "lost") {
		t.Errorf("%v, want a lost record", err)
	}
}

func TestCorruptMessageIsDetected(t *testing.T) {
	plan := bench.Plan{Workers: 1, Topics: 1}
	c, l := bench.NewContent(1, 64, 10, plan), bench.NewLedger(1)
	data := make([]byte, bench.KeySize+64)
	copy(data, c.Record(l.Sending(0), data[bench.KeySize:]))
	for _, corrupt := range []func([]byte) []byte{
		func(b []byte) []byte { return b[:10] },
		func(b []byte) []byte { b[0]++; return b },
		func(b []byte) []byte { b[len(b)-1]++; return b },
	} {
		v := bench.NewVerifier(c, l)
		v.Topic(0)
		if err := check(v, corrupt(append([]byte(nil), data...))); err == nil {
			t.Error("a corrupt message passed verification")
		}
	}
}
