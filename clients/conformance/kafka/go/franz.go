package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
)

var franzCodecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

type franzClient struct {
	brokers []string
	topic   string
	login   login
}

func (c franzClient) connect(opts ...kgo.Opt) (*kgo.Client, error) {
	opts = append(opts, kgo.SeedBrokers(c.brokers...), kgo.DialTLSConfig(c.login.tls))
	if c.login.user != "" {
		opts = append(opts, kgo.SASL(c.login.franzMechanism()))
	}
	return kgo.NewClient(opts...)
}

func (c franzClient) producer(codec string) (func([]record) error, error) {
	cl, err := c.connect(kgo.ProducerBatchCompression(franzCodecs[codec]))
	if err != nil {
		return nil, err
	}
	headers := []kgo.RecordHeader{{Key: "codec", Value: []byte(codec)}}
	return func(records []record) error {
		var batch []*kgo.Record
		for _, r := range records {
			batch = append(batch, &kgo.Record{Topic: c.topic, Key: []byte(r.key), Value: []byte(r.value), Headers: headers})
		}
		return cl.ProduceSync(context.Background(), batch...).FirstErr()
	}, nil
}

func (c franzClient) consume(group string, count int) error {
	cl, err := c.connect(kgo.ConsumerGroup(group), kgo.ConsumeTopics(c.topic))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx := context.Background()
	for count > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, r := range fetches.Records() {
			printRecord(r.Partition, r.Offset, r.Key, r.Value, franzHeaders(r))
			count--
		}
	}
	return cl.CommitUncommittedOffsets(ctx)
}

func franzHeaders(r *kgo.Record) (headers []string) {
	for _, h := range r.Headers {
		headers = append(headers, h.Key+"="+string(h.Value))
	}
	return headers
}
