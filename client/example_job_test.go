package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

func ExampleQueue_CancelJob() {
	ctx := context.Background()
	c, end := open(ctx, "mails")
	defer end()
	mails := c.Queue("mails", "sender")
	if _, err := mails.Alter(ctx, map[string]string{"max-attempts": "5"}); err != nil { // creates the queue
		log.Fatal(err)
	}
	ids, err := c.ProduceIDs(ctx, "mails", record.Record{Value: []byte("reminder"), NotBefore: time.Now().Add(72 * time.Hour)})
	if err != nil {
		log.Fatal(err)
	}
	job, err := mails.JobStatus(ctx, ids[0])
	fmt.Println(job.State, err)
	job, err = mails.CancelJob(ctx, ids[0])
	fmt.Println(job.State, job.Canceled, err)
	// Output:
	// delayed <nil>
	// done true <nil>
}

func exported(name []byte) bool { return string(name) != "large" }

func collect(_ context.Context, job client.Job) error {
	if !exported(job.Value) {
		return client.Snooze(10 * time.Minute)
	}
	return nil
}

func ExampleSnooze() {
	ctx, stop := context.WithCancel(context.Background())
	c, end := open(ctx, "exports", order("ada", "large"))
	defer end()
	exports, id := c.Queue("exports", "collector"), ""
	err := exports.Process(ctx, func(ctx context.Context, job client.Job) error {
		id = job.ID
		stop() // Process waits for the running handlers
		return collect(ctx, job)
	})
	if err != nil {
		log.Fatal(err)
	}
	job, err := exports.JobStatus(context.Background(), id)
	fmt.Println(job.State, job.Attempts, err)
	// Output:
	// delayed 0 <nil>
}
