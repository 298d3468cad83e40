package api_test

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/status"
)

// kafkaCall sends a request in the given version, and returns the response.
type kafkaCall func(version int16, req kmsg.Request) kmsg.Response

// kafkaOperations has the Kafka form of some operations, by name. Each returns the response's error code.
var kafkaOperations = map[string]func(call kafkaCall, topic string) int16{
	"append": func(call kafkaCall, topic string) int16 {
		b := kmsg.RecordBatch{Magic: 2, ProducerID: -1, NumRecords: 1, Records: (&kmsg.Record{Length: 11, Value: []byte("value")}).AppendTo(nil)}
		b.Length = int32(49 + len(b.Records))
		b.CRC = int32(crc32.Checksum(b.AppendTo(nil)[21:], crc32.MakeTable(crc32.Castagnoli)))
		req := &kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.AppendTo(nil)}}},
		}}
		return call(8, req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
	},
	"fetch": func(call kafkaCall, topic string) int16 {
		req := &kmsg.FetchRequest{Topics: []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{{}}}}}
		return call(11, req).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode
	},
	"describe topic": func(call kafkaCall, topic string) int16 {
		return call(8, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).(*kmsg.MetadataResponse).Topics[0].ErrorCode
	},
	"create topic": func(call kafkaCall, topic string) int16 {
		req := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}}}
		return call(4, req).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode
	},
	"alter topic": func(call kafkaCall, topic string) int16 {
		req := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("60000")}},
		}}}
		return call(1, req).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode
	},
	"delete topic": func(call kafkaCall, topic string) int16 {
		return call(3, &kmsg.DeleteTopicsRequest{TopicNames: []string{topic}}).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode
	},
	"trim": func(call kafkaCall, topic string) int16 {
		req := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{}}}}}
		return call(1, req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode
	},
}

func (b *testBroker) sendKafka(login, topic string, op *operation) (status.Code, bool) {
	if kafkaOperations[op.name] == nil {
		return "", false
	}
	nc := b.kafka.dial()
	defer nc.Close()
	call := func(version int16, req kmsg.Request) kmsg.Response {
		req.SetVersion(version)
		_, err := nc.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
		check(b.t, err)
		var size int32
		check(b.t, binary.Read(nc, binary.BigEndian, &size))
		frame, resp := make([]byte, size), req.ResponseKind()
		_, err = io.ReadFull(nc, frame)
		check(b.t, err)
		check(b.t, resp.ReadFrom(frame[4:]))
		return resp
	}
	call(1, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
	authenticated := call(1, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00default\x00" + login)})
	check(b.t, kerr.ErrorForCode(authenticated.(*kmsg.SASLAuthenticateResponse).ErrorCode))
	switch err := kerr.ErrorForCode(kafkaOperations[op.name](call, topic)); err {
	case kerr.TopicAuthorizationFailed:
		return status.NotPermitted, true
	case kerr.UnknownTopicOrPartition:
		return status.TopicNotFound, true
	case nil, kerr.TopicAlreadyExists:
	default:
		b.t.Errorf("%s: %v", op.name, err)
	}
	return "", true
}

// allowKafkaDifferences returns got without the differences from the native outcome that follow from the protocol.
func allowKafkaDifferences(op *operation, got, native outcome) outcome {
	if got.Written > 0 && native.Written > 0 { // a converted batch always has producer fields
		got.Written = native.Written
	}
	if op.name == "delete topic" && got.Refusal == status.TopicNotFound && len(got.Audit) == 0 {
		got.Audit = native.Audit // the server looks for a partitioned topic first, and attempts nothing without one
	}
	if op.name == "trim" && got.Refusal == "" && len(got.Audit) == 1 && len(native.Audit) == 1 {
		got.Audit[0].Code = native.Audit[0].Code // the native case names no position, which Kafka's request cannot omit
	}
	return got
}
