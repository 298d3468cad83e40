package client_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/quirelog/quire/client"
)

func ExampleAdmin() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	topics, err := client.Collect(c.Admin().Topics(ctx))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(topics[0].Name, topics[0].Type == client.TopicLog)
	// Output: orders true
}

func ExampleTopicSettings() {
	ctx := context.Background()
	c, stop := open(ctx, "orders")
	defer stop()
	topic, err := c.Admin().CreateTopic(ctx, "clicks", client.TopicConfig{
		Settings: client.TopicSettings{}.RetentionAge(12 * time.Hour).Ack(client.AckPrimary).SpreadMode(client.SpreadSoft),
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(topic.Settings["retention-age"], topic.Settings["ack"], topic.Settings["spread-mode"])
	// Output: 12h primary soft
}

func ExampleGrantResult() {
	ctx := context.Background()
	c, err := client.Dial(ctx, os.Getenv("QUIRE_ADDR"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	grant, err := c.Admin().Grant(ctx, client.Access{Name: "shop", Allow: []string{"write:orders"}}, 24*time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(grant.URL) // a secret, which cannot be retrieved again
}

func ExampleQuotaResult() {
	ctx := context.Background()
	c, err := client.Dial(ctx, os.Getenv("QUIRE_ADDR"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	result, err := c.Admin().CreateTenant(ctx, "acme", client.Quota{client.QuotaStorage: 1 << 30, client.QuotaTopics: 10})
	if err != nil {
		log.Fatal(err)
	}
	if !result.AuthRequired {
		log.Print("the broker does not require authentication, so the quota is not enforced")
	}
}
