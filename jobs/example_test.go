package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire"
	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/jobs"
	"github.com/quirelog/quire/quiretest"
)

type Mail struct {
	To string `json:"to"`
}

type Receipt struct {
	To string `json:"to"`
}

var (
	Mails    = jobs.Define[Mail]("mails", "sender")
	Receipts = jobs.Define[Receipt]("receipts", "filer")
)

func send(_ context.Context, job *jobs.Job[Mail]) error {
	if job.Args.To == "" {
		return jobs.Reject(errors.New("no address")) // a retry cannot succeed
	}
	Receipts.EnqueueIn(job.Tx, Receipt{To: job.Args.To}) // commits with the job
	return nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// connect returns a client of a temporary broker that has the topics of the examples. A program calls client.Dial instead.
func connect(ctx context.Context) (c *client.Client, closeAll func()) {
	dir, err := os.MkdirTemp("", "quire-example-")
	check(err)
	broker, err := quire.Open(dir)
	check(err)
	c, err = broker.Client(ctx)
	check(err)
	for _, topic := range []string{Mails.Topic, Receipts.Topic} {
		_, err := c.Admin().CreateTopic(ctx, topic, client.TopicConfig{})
		check(err)
	}
	return c, func() { check(errors.Join(c.Close(), broker.Close(), os.RemoveAll(dir))) }
}

func Example() {
	ctx, stop := context.WithCancel(context.Background()) // in a program, signal.NotifyContext
	c, closeAll := connect(ctx)
	defer closeAll()

	_, err := Mails.Enqueue(ctx, c, Mail{To: "ada"})
	check(err)

	w := &jobs.Worker{ShutdownTimeout: 20 * time.Second}
	jobs.Handle(w, Mails, send, jobs.Limits{Concurrency: 10, Timeout: time.Minute})
	jobs.Handle(w, Receipts, func(_ context.Context, job *jobs.Job[Receipt]) error {
		fmt.Println("sent to", job.Args.To)
		stop()
		return nil
	}, jobs.Limits{})
	check(w.Run(ctx, c))
	// Output: sent to ada
}

func ExampleDefinition_Enqueue() {
	ctx := context.Background()
	c, closeAll := connect(ctx)
	defer closeAll()

	for range 2 {
		job, err := Mails.Enqueue(ctx, c, Mail{To: "ada"}, jobs.Key("ada"), jobs.Delay(time.Hour), jobs.MessageID("welcome-ada"))
		check(err)
		fmt.Println("duplicate:", job.Duplicate)
	}
	// Output:
	// duplicate: false
	// duplicate: true
}

func ExampleMiddleware() {
	ctx := context.Background()
	c, closeAll := connect(ctx)
	defer closeAll()
	_, err := Mails.Enqueue(ctx, c, Mail{})
	check(err)

	report := func(ctx context.Context, job *jobs.Info, next func(context.Context) error) error {
		err := next(ctx)
		fmt.Printf("%s, attempt %d: %v\n", job.Topic, job.Attempt, err)
		return err
	}
	w := &jobs.Worker{
		Middleware: []jobs.Middleware{report},
		OnFailure:  func(_ context.Context, job *jobs.Info, _ error) { fmt.Println("dead:", job.LastAttempt) },
	}
	jobs.Handle(w, Mails, send, jobs.Limits{})
	check(w.Drain(ctx, c))
	// Output:
	// mails, attempt 1: no address
	// dead: true
}

// A handler is a plain function, so a test needs no broker.
func ExampleDefinition_NewJob() {
	ctx := context.Background()
	job := Mails.NewJob(Mail{To: "ada"})
	check(send(ctx, job))
	fmt.Println(Receipts.EnqueuedIn(job.Tx))
	// Output: [{ada}] <nil>
}

func TestMailWaitsThreeDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, broker := t.Context(), quiretest.New(t)
		broker.CreateTopic(Mails.Topic, client.TopicConfig{})
		sent := 0
		w := new(jobs.Worker)
		jobs.Handle(w, Mails, func(context.Context, *jobs.Job[Mail]) error { sent++; return nil }, jobs.Limits{})

		if _, err := Mails.Enqueue(ctx, broker.Client(), Mail{To: "ada"}, jobs.Delay(72*time.Hour)); err != nil {
			t.Fatal(err)
		}
		if err := w.Drain(ctx, broker.Client()); err != nil || sent != 0 {
			t.Fatalf("sent %d mails too early, error %v", sent, err)
		}
		broker.Advance(72 * time.Hour)
		if err := w.Drain(ctx, broker.Client()); err != nil || sent != 1 {
			t.Fatalf("sent %d mails, error %v", sent, err)
		}
	})
}
