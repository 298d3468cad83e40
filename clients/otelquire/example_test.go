package otelquire_test

import (
	"context"
	"log"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/clients/otelquire"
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
