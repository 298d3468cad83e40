package otelquire_test

import (
	"context"
	"log"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/clients/otelquire"
	"github.com/quirelog/quire/jobs"
	"github.com/quirelog/quire/record"
)

func Example() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	rec := record.Record{Value: []byte("1 book")}
	bill := func(context.Context, client.Job) error { return nil }

	tracer := otelquire.New(nil, "orders") // nil selects the global provider
	if _, err := c.Produce(ctx, "orders", tracer.Inject(ctx, rec)); err != nil {
		log.Fatal(err)
	}
	if err := c.Queue("orders", "billing").Process(ctx, tracer.Jobs(bill)); err != nil {
		log.Fatal(err)
	}
}

func ExampleMiddleware() {
	ctx := context.Background()
	c, err := client.Dial(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	mails := jobs.Define[string]("mails", "sender")
	send := func(context.Context, *jobs.Job[string]) error { return nil }

	if _, err := mails.Enqueue(ctx, c, "ada", otelquire.New(nil, mails.Topic).Trace(ctx)); err != nil {
		log.Fatal(err)
	}
	w := &jobs.Worker{Middleware: []jobs.Middleware{otelquire.Middleware(nil)}}
	jobs.Handle(w, mails, send, jobs.Limits{})
	if err := w.Run(ctx, c); err != nil {
		log.Fatal(err)
	}
}
