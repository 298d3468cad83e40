package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// franzStyles has the options for the styles of ../members.js that are tested with franz-go.
var franzStyles = map[string][]kgo.Opt{
	"eager":    {kgo.Balancers(kgo.RangeBalancer())},
	"consumer": {kgo.ServerSideBalancer(), kgo.WithHooks(noFallback{})},
}

// noFallback ends the program if franz-go falls back to the classic protocol, which it does silently.
type noFallback struct{}

func (noFallback) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	const joinGroup = 11
	if key == joinGroup {
		log.Fatal("franz-go fell back to the classic protocol")
	}
}

// serveMembers runs the command "members".
func (c franzClient) serveMembers() error {
	stop := map[string]context.CancelFunc{}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		if words[0] == "stop" {
			stop[words[1]]()
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		stop[words[1]] = cancel
		go func() {
			if err := c.runMember(ctx, words[1], words[2], words[3]); err != nil {
				log.Fatal(err)
			}
			fmt.Printf("%s|stopped|\n", words[1])
		}()
	}
	return lines.Err()
}

// runMember consumes until ctx is done, and then commits and leaves.
func (c franzClient) runMember(ctx context.Context, name, group, style string) error {
	opts, ok := franzStyles[style]
	if !ok {
		return fmt.Errorf("unknown style %q", style)
	}
	report := func(event string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			for _, p := range partitions[c.topic] {
				fmt.Printf("%s|%s|%d\n", name, event, p)
			}
		}
	}
	cl, err := c.connect(append([]kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(c.topic),
		kgo.OnPartitionsAssigned(report("assigned")), kgo.OnPartitionsRevoked(report("revoked")), kgo.OnPartitionsLost(report("revoked")),
	}, opts...)...)
	if err != nil {
		return err
	}
	defer cl.Close()
	for ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			return err
		}
		for _, r := range fetches.Records() {
			fmt.Printf("%s|record|%s\n", name, formatRecord(r.Partition, r.Offset, r.Key, r.Value, franzHeaders(r)))
		}
	}
	return cl.CommitUncommittedOffsets(context.Background())
}
