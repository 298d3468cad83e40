// Command scenariodriver runs the Go client's workers for the scenarios in clients/scenarios, whose README has the commands. It
// implements those that the scenarios marked "native" use.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"sync"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// command is one line of the runner's input.
type command struct {
	ID                      int
	Op, Client, Topic, Loop string
	Addresses               []string
	Count                   int
	Value, Outcome          string
	Effects                 []struct{ Append, Value string }
	Record                  struct{ Value string }
	Job, Message            string
	IDs                     []string
	Failure                 bool
	Delay                   *duration

	// The arguments of enqueue and enqueue_in.
	Args      mail
	Key       string
	MessageID string `json:"message_id"`
	ToTopic   string `json:"to_topic"`

	// The arguments of work.
	WorkMs    int `json:"work_ms"`
	StopAfter int `json:"stop_after"`

	// The arguments of open.
	Topics                 []string
	Concurrency            int
	Kind, Consumer, Member string
	Lease, Timeout         duration
	ShutdownTimeout        duration `json:"shutdown_timeout"`
	DeadLetters            string   `json:"dead_letters"`
}

// driver holds the client and the loops of each running scenario.
type driver struct {
	mu      sync.Mutex
	out     *json.Encoder
	clients map[string]*client.Client
	loops   map[string]map[string]*loop
}

func main() {
	d := driver{out: json.NewEncoder(os.Stdout), clients: map[string]*client.Client{}, loops: map[string]map[string]*loop{}}
	d.send(map[string]any{"id": 0, "name": "Go", "native": true})
	for in := json.NewDecoder(os.Stdin); in.More(); {
		cmd := command{Loop: "main"}
		if err := in.Decode(&cmd); err != nil {
			fmt.Fprintln(os.Stderr, "decode a command:", err)
			os.Exit(1)
		}
		go func() {
			result, err := d.execute(&cmd)
			if err != nil {
				d.send(map[string]any{"id": cmd.ID, "error": map[string]any{"code": status.CodeOf(err), "message": err.Error()}})
				return
			}
			d.send(map[string]any{"id": cmd.ID, "result": result})
		}()
	}
}

func (d *driver) send(message any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = d.out.Encode(message) // if the runner is gone, the input ends too
}

func (d *driver) execute(cmd *command) (any, error) {
	d.mu.Lock()
	c, loops := d.clients[cmd.Client], d.loops[cmd.Client]
	l := loops[cmd.Loop]
	d.mu.Unlock()
	switch cmd.Op {
	case "connect":
		return nil, d.connect(cmd)
	case "disconnect":
		for _, l := range loops {
			_ = l.close() // a scenario checks the errors that it expects
		}
		return nil, c.Close()
	case "append_with_id":
		ids, err := c.ProduceIDs(context.Background(), cmd.Topic, record.Record{Value: []byte(cmd.Record.Value)})
		if err != nil {
			return nil, err
		}
		return ids[0], nil
	case "job_status":
		return jobResult(c.Queue(cmd.Topic, "q").JobStatus(context.Background(), cmd.Job))
	case "cancel_job":
		return jobResult(c.Queue(cmd.Topic, "q").CancelJob(context.Background(), cmd.Job))
	case "run_job":
		return jobResult(c.Queue(cmd.Topic, "q").RunJob(context.Background(), cmd.Job))
	case "dead_letters":
		return deadLetters(c.Queue(cmd.Topic, "q"))
	case "redrive":
		return nil, c.Queue(cmd.Topic, "q").Redrive(context.Background(), cmd.IDs...)
	case "enqueue":
		return enqueue(c, cmd)
	case "work":
		return work(c.Queue(cmd.Topic, "q"), cmd)
	case "open":
		d.mu.Lock()
		defer d.mu.Unlock()
		loops[cmd.Loop] = openLoop(c, cmd)
		return nil, nil
	}
	return l.execute(cmd)
}

func jobResult(job client.JobStatus, err error) (any, error) {
	return map[string]any{"state": job.State, "attempts": job.Attempts, "canceled": job.Canceled, "errors": errorsResult(job.Errors())}, err
}

func errorsResult(errs []client.JobError) []any {
	out := []any{}
	for _, e := range errs {
		out = append(out, map[string]any{"attempt": e.Attempt, "consumer": e.Consumer, "reason": e.Reason})
	}
	return out
}

func deadLetters(q *client.Queue) (any, error) {
	letters, err := client.Collect(q.DeadLetters(context.Background()))
	out := []any{}
	for _, l := range letters {
		out = append(out, map[string]any{"id": l.ID, "value": string(l.Value), "reason": l.Reason, "errors": errorsResult(l.Errors)})
	}
	return out, err
}

func (d *driver) connect(cmd *command) error {
	// Ignore the address that the broker advertises, which would bypass the proxy.
	c, err := client.Dial(context.Background(), cmd.Addresses[0], client.WithDialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, cmd.Addresses[0])
	}))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clients[cmd.Client], d.loops[cmd.Client] = c, map[string]*loop{}
	return err
}
