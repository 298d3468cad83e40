// Command go drives franz-go, sarama and kafka-go for the conformance tests. ../clients.js describes its commands.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
)

// A client is one Kafka library, bound to a cluster and a topic.
type client interface {
	// producer returns a function that sends records and waits until all are acknowledged.
	producer(codec string) (func([]record) error, error)
	// consume prints count records as a member of the group, and commits.
	consume(group string, count int) error
}

type record struct{ key, value string }

func parseRecord(line string) record {
	key, value, _ := strings.Cut(line, "|")
	return record{key, value}
}

func printRecord(partition int32, offset int64, key, value []byte, headers []string) {
	fmt.Println(formatRecord(partition, offset, key, value, headers))
}

func formatRecord(partition int32, offset int64, key, value []byte, headers []string) string {
	return fmt.Sprintf("%d|%d|%s|%s|%s", partition, offset, key, value, strings.Join(headers, ","))
}

func main() {
	if len(os.Args) < 5 {
		log.Fatal("usage: franz-go|sarama|kafka-go COMMAND BROKERS TOPIC ARGUMENT...")
	}
	brokers, topic := strings.Split(os.Args[3], ","), os.Args[4]
	l, err := loginFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	clients := map[string]client{"franz-go": franzClient{brokers, topic, l}, "sarama": saramaClient{brokers, topic, l}, "kafka-go": kafkaGoClient{brokers, topic}}
	c, ok := clients[os.Args[1]]
	if !ok {
		log.Fatalf("unknown client %q", os.Args[1])
	}
	if err := run(c, os.Args[2], os.Args[5:]); err != nil {
		log.Fatal(err)
	}
}

func run(c client, command string, args []string) error {
	franz, isFranz := c.(franzClient)
	t, hasTransactions := c.(transformer)
	switch {
	case command == "members" && isFranz:
		return franz.serveMembers()
	case command == "transform" && hasTransactions && len(args) == 3:
		return t.transform(pipeline{output: args[0], group: args[1], transactionalID: args[2]})
	case command == "produce" && len(args) == 1:
		return produce(c, args[0])
	case command == "each" && len(args) == 1:
		return produceEach(c, args[0])
	case command == "consume" && len(args) == 2:
		count, err := strconv.Atoi(args[1])
		if err != nil {
			return err
		}
		return c.consume(args[0], count)
	}
	return fmt.Errorf("unknown command %s %v", command, args)
}

func produce(c client, codec string) error {
	send, err := c.producer(codec)
	if err != nil {
		return err
	}
	var records []record
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		records = append(records, parseRecord(lines.Text()))
	}
	if err := lines.Err(); err != nil {
		return err
	}
	return send(records)
}

func produceEach(c client, codec string) error {
	send, err := c.producer(codec)
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		if err := send([]record{parseRecord(lines.Text())}); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
	return lines.Err()
}
