package main

import (
	"context"
	"errors"

	"github.com/segmentio/kafka-go"
)

// A kafkaGoClient only consumes, and without a login. The library's own tests cover the rest; see ../kafka-go.test.js.
type kafkaGoClient struct {
	brokers []string
	topic   string
}

func (kafkaGoClient) producer(string) (func([]record) error, error) {
	return nil, errors.New("the driver of kafka-go only consumes")
}

func (c kafkaGoClient) consume(group string, count int) error {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: c.brokers, Topic: c.topic, GroupID: group})
	for range count {
		m, err := reader.ReadMessage(context.Background()) // commits
		if err != nil {
			return err
		}
		var headers []string
		for _, h := range m.Headers {
			headers = append(headers, h.Key+"="+string(h.Value))
		}
		printRecord(int32(m.Partition), m.Offset, m.Key, m.Value, headers)
	}
	return reader.Close()
}
