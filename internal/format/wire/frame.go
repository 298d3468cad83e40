package wire

import (
	"strconv"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Limits on a frame's length field.
const (
	// MaxFrame is the limit once the handshake is done.
	MaxFrame = 16 << 20
	// MaxHandshakeFrame is the limit until the handshake is done.
	MaxHandshakeFrame = 64 << 10
)

// MaxInFlight is how many requests a connection may have in flight.
const MaxInFlight = 1024

// MaxBrokers is the maximum number of broker addresses sent to a client, and MaxAddr the maximum length of one
// address.
const (
	MaxBrokers = 64
	MaxAddr    = 259 // the longest host name, a colon and a port
)

// Version is the protocol version that this build implements.
const Version = 1

// Frames have the same layout in both directions. Integers are little-endian.
//
//	 0  u32  length of the rest of the frame
//	 4  u16  type
//	 6  u16  zero
//	 8  u64  correlation id
//	16  u32  length of the message
//	20       message (protobuf), then payload (raw batches)
const (
	// HeaderSize is the number of bytes before a frame's message.
	HeaderSize = 20
	// lengthSize is the size of the length field, which the length does not include.
	lengthSize = 4
)

// Type identifies the message that a frame carries.
type Type uint16

// Frame types: client requests and broker responses. Error can be the response to any request. Credit and
// Cancel refer to a request in flight and have no response of their own.
const (
	TypeHelloRequest              Type = 1
	TypeHelloResponse             Type = 2
	TypeError                     Type = 3
	TypeCreateTopicRequest        Type = 10
	TypeCreateTopicResponse       Type = 11
	TypeListTopicsRequest         Type = 12
	TypeListTopicsResponse        Type = 13
	TypeDescribeTopicRequest      Type = 14
	TypeDescribeTopicResponse     Type = 15
	TypeAlterTopicRequest         Type = 16
	TypeAlterTopicResponse        Type = 17
	TypeDeleteTopicRequest        Type = 18
	TypeDeleteTopicResponse       Type = 19
	TypeProduceRequest            Type = 20
	TypeProduceResponse           Type = 21
	TypeFetchRequest              Type = 22
	TypeDelivery                  Type = 23
	TypeSubscribeRequest          Type = 24
	TypeCredit                    Type = 25
	TypeCancel                    Type = 26
	TypeSplitTopicRequest         Type = 28
	TypeSplitTopicResponse        Type = 29
	TypeMergeTopicRequest         Type = 30
	TypeMergeTopicResponse        Type = 31
	TypeCloseProducerRequest      Type = 32
	TypeCloseProducerResponse     Type = 33
	TypeOpenProducerRequest       Type = 34
	TypeOpenProducerResponse      Type = 35
	TypeRestripeTopicRequest      Type = 36
	TypeRestripeTopicResponse     Type = 37
	TypePingRequest               Type = 38
	TypePingResponse              Type = 39
	TypeBrokers                   Type = 41
	TypeClusterStatusRequest      Type = 42
	TypeClusterStatusResponse     Type = 43
	TypeCompactTopicRequest       Type = 44
	TypeCompactTopicResponse      Type = 45
	TypeRemoveNodeRequest         Type = 46
	TypeRemoveNodeResponse        Type = 47
	TypeBackupCatalogRequest      Type = 48
	TypeBackupCatalogResponse     Type = 49
	TypeWriteKeyRequest           Type = 50
	TypeWriteKeyResponse          Type = 51
	TypeReadKeyRequest            Type = 52
	TypeReadKeyResponse           Type = 53
	TypeScanKeysRequest           Type = 54
	TypeScanKeysResponse          Type = 55
	TypeBackupRecordsRequest      Type = 56
	TypeBackupRecordsResponse     Type = 57
	TypePlanRequest               Type = 58
	TypePlanResponse              Type = 59
	TypeClaimRequest              Type = 60
	TypeClaimResponse             Type = 61
	TypeSettleRequest             Type = 62
	TypeSettleResponse            Type = 63
	TypeDescribeQueueRequest      Type = 64
	TypeDescribeQueueResponse     Type = 65
	TypeAlterQueueRequest         Type = 66
	TypeAlterQueueResponse        Type = 67
	TypeListDeadLettersRequest    Type = 68
	TypeListDeadLettersResponse   Type = 69
	TypeSettleDeadLettersRequest  Type = 70
	TypeSettleDeadLettersResponse Type = 71
	TypeSyncGroupRequest          Type = 72
	TypeSyncGroupResponse         Type = 73
	TypeListReadersRequest        Type = 74
	TypeListReadersResponse       Type = 75
	TypeDescribeGroupRequest      Type = 76
	TypeDescribeGroupResponse     Type = 77
	TypeResetGroupRequest         Type = 78
	TypeResetGroupResponse        Type = 79
	TypeDeleteReaderRequest       Type = 80
	TypeDeleteReaderResponse      Type = 81
	TypeAccessRequest             Type = 82
	TypeAccessResponse            Type = 83

	TypePauseRequest               Type = 84
	TypePauseResponse              Type = 85
	TypeResetQueueRequest          Type = 86
	TypeResetQueueResponse         Type = 87
	TypePreviewResetRequest        Type = 88
	TypePreviewResetResponse       Type = 89
	TypeListReaderLagRequest       Type = 90
	TypeListReaderLagResponse      Type = 91
	TypePeekQueueRequest           Type = 92
	TypePeekQueueResponse          Type = 93
	TypeCountDeadReasonsRequest    Type = 94
	TypeCountDeadReasonsResponse   Type = 95
	TypeSettleDeadByReasonRequest  Type = 96
	TypeSettleDeadByReasonResponse Type = 97
)

// Frame types of admin.proto.
const (
	TypeListClientsRequest  Type = 120
	TypeListClientsResponse Type = 121
	TypeCloseClientRequest  Type = 122
	TypeCloseClientResponse Type = 123
	TypeAccessFileRequest   Type = 124
	TypeAccessFileResponse  Type = 125
	TypeWhoamiRequest       Type = 126
	TypeWhoamiResponse      Type = 127
)

// Frame types that browse and trim the records of a topic. They require feature level 6.
const (
	TypeReadBackwardRequest  Type = 104
	TypeReadBackwardResponse Type = 105
	TypeGetRecordRequest     Type = 106
	TypeGetRecordResponse    Type = 107
	TypeHistogramRequest     Type = 108
	TypeHistogramResponse    Type = 109
	TypeTrimTopicRequest     Type = 110
	TypeTrimTopicResponse    Type = 111
)

// Frame types of transactions.proto. They require feature level 7.
const (
	TypeCommitRequest  Type = 130
	TypeCommitResponse Type = 131
)

// Frame types of bucket.proto. They require feature level 7.
const (
	TypeCheckBucketRequest  Type = 140
	TypeCheckBucketResponse Type = 141
	TypeAdoptBucketRequest  Type = 142
	TypeAdoptBucketResponse Type = 143
)

// Frame types of erase.proto. They require feature level 9.
const (
	TypeEraseRequest  Type = 150
	TypeEraseResponse Type = 151
)

// messages maps each frame type to a constructor for its message.
var messages = map[Type]func() Message{
	TypeHelloRequest:              func() Message { return new(quirev1.HelloRequest) },
	TypeHelloResponse:             func() Message { return new(quirev1.HelloResponse) },
	TypeError:                     func() Message { return new(quirev1.Error) },
	TypeCreateTopicRequest:        func() Message { return new(quirev1.CreateTopicRequest) },
	TypeCreateTopicResponse:       func() Message { return new(quirev1.CreateTopicResponse) },
	TypeListTopicsRequest:         func() Message { return new(quirev1.ListTopicsRequest) },
	TypeListTopicsResponse:        func() Message { return new(quirev1.ListTopicsResponse) },
	TypeDescribeTopicRequest:      func() Message { return new(quirev1.DescribeTopicRequest) },
	TypeDescribeTopicResponse:     func() Message { return new(quirev1.DescribeTopicResponse) },
	TypeAlterTopicRequest:         func() Message { return new(quirev1.AlterTopicRequest) },
	TypeAlterTopicResponse:        func() Message { return new(quirev1.AlterTopicResponse) },
	TypeDeleteTopicRequest:        func() Message { return new(quirev1.DeleteTopicRequest) },
	TypeDeleteTopicResponse:       func() Message { return new(quirev1.DeleteTopicResponse) },
	TypeReadBackwardRequest:       func() Message { return new(quirev1.ReadBackwardRequest) },
	TypeReadBackwardResponse:      func() Message { return new(quirev1.ReadBackwardResponse) },
	TypeGetRecordRequest:          func() Message { return new(quirev1.GetRecordRequest) },
	TypeGetRecordResponse:         func() Message { return new(quirev1.GetRecordResponse) },
	TypeHistogramRequest:          func() Message { return new(quirev1.HistogramRequest) },
	TypeHistogramResponse:         func() Message { return new(quirev1.HistogramResponse) },
	TypeTrimTopicRequest:          func() Message { return new(quirev1.TrimTopicRequest) },
	TypeTrimTopicResponse:         func() Message { return new(quirev1.TrimTopicResponse) },
	TypeProduceRequest:            func() Message { return new(quirev1.ProduceRequest) },
	TypeProduceResponse:           func() Message { return new(quirev1.ProduceResponse) },
	TypeFetchRequest:              func() Message { return new(quirev1.FetchRequest) },
	TypeDelivery:                  func() Message { return new(quirev1.Delivery) },
	TypeSubscribeRequest:          func() Message { return new(quirev1.SubscribeRequest) },
	TypeCredit:                    func() Message { return new(quirev1.Credit) },
	TypeCancel:                    func() Message { return new(quirev1.Cancel) },
	TypeSplitTopicRequest:         func() Message { return new(quirev1.SplitTopicRequest) },
	TypeSplitTopicResponse:        func() Message { return new(quirev1.SplitTopicResponse) },
	TypeMergeTopicRequest:         func() Message { return new(quirev1.MergeTopicRequest) },
	TypeMergeTopicResponse:        func() Message { return new(quirev1.MergeTopicResponse) },
	TypeCloseProducerRequest:      func() Message { return new(quirev1.CloseProducerRequest) },
	TypeCloseProducerResponse:     func() Message { return new(quirev1.CloseProducerResponse) },
	TypeOpenProducerRequest:       func() Message { return new(quirev1.OpenProducerRequest) },
	TypeOpenProducerResponse:      func() Message { return new(quirev1.OpenProducerResponse) },
	TypeRestripeTopicRequest:      func() Message { return new(quirev1.RestripeTopicRequest) },
	TypeRestripeTopicResponse:     func() Message { return new(quirev1.RestripeTopicResponse) },
	TypePingRequest:               func() Message { return new(quirev1.PingRequest) },
	TypePingResponse:              func() Message { return new(quirev1.PingResponse) },
	TypeBrokers:                   func() Message { return new(quirev1.Brokers) },
	TypeClusterStatusRequest:      func() Message { return new(quirev1.ClusterStatusRequest) },
	TypeClusterStatusResponse:     func() Message { return new(quirev1.ClusterStatusResponse) },
	TypeListClientsRequest:        func() Message { return new(quirev1.ListClientsRequest) },
	TypeListClientsResponse:       func() Message { return new(quirev1.ListClientsResponse) },
	TypeCloseClientRequest:        func() Message { return new(quirev1.CloseClientRequest) },
	TypeCloseClientResponse:       func() Message { return new(quirev1.CloseClientResponse) },
	TypeAccessFileRequest:         func() Message { return new(quirev1.AccessFileRequest) },
	TypeAccessFileResponse:        func() Message { return new(quirev1.AccessFileResponse) },
	TypeWhoamiRequest:             func() Message { return new(quirev1.WhoamiRequest) },
	TypeWhoamiResponse:            func() Message { return new(quirev1.WhoamiResponse) },
	TypeCompactTopicRequest:       func() Message { return new(quirev1.CompactTopicRequest) },
	TypeCompactTopicResponse:      func() Message { return new(quirev1.CompactTopicResponse) },
	TypePlanRequest:               func() Message { return new(quirev1.PlanRequest) },
	TypePlanResponse:              func() Message { return new(quirev1.PlanResponse) },
	TypeRemoveNodeRequest:         func() Message { return new(quirev1.RemoveNodeRequest) },
	TypeRemoveNodeResponse:        func() Message { return new(quirev1.RemoveNodeResponse) },
	TypeBackupCatalogRequest:      func() Message { return new(quirev1.BackupCatalogRequest) },
	TypeBackupCatalogResponse:     func() Message { return new(quirev1.BackupCatalogResponse) },
	TypeBackupRecordsRequest:      func() Message { return new(quirev1.BackupRecordsRequest) },
	TypeBackupRecordsResponse:     func() Message { return new(quirev1.BackupRecordsResponse) },
	TypeWriteKeyRequest:           func() Message { return new(quirev1.WriteKeyRequest) },
	TypeWriteKeyResponse:          func() Message { return new(quirev1.WriteKeyResponse) },
	TypeReadKeyRequest:            func() Message { return new(quirev1.ReadKeyRequest) },
	TypeReadKeyResponse:           func() Message { return new(quirev1.ReadKeyResponse) },
	TypeScanKeysRequest:           func() Message { return new(quirev1.ScanKeysRequest) },
	TypeScanKeysResponse:          func() Message { return new(quirev1.ScanKeysResponse) },
	TypeClaimRequest:              func() Message { return new(quirev1.ClaimRequest) },
	TypeClaimResponse:             func() Message { return new(quirev1.ClaimResponse) },
	TypeSettleRequest:             func() Message { return new(quirev1.SettleRequest) },
	TypeSettleResponse:            func() Message { return new(quirev1.SettleResponse) },
	TypeDescribeQueueRequest:      func() Message { return new(quirev1.DescribeQueueRequest) },
	TypeDescribeQueueResponse:     func() Message { return new(quirev1.DescribeQueueResponse) },
	TypeAlterQueueRequest:         func() Message { return new(quirev1.AlterQueueRequest) },
	TypeAlterQueueResponse:        func() Message { return new(quirev1.AlterQueueResponse) },
	TypeListDeadLettersRequest:    func() Message { return new(quirev1.ListDeadLettersRequest) },
	TypeListDeadLettersResponse:   func() Message { return new(quirev1.ListDeadLettersResponse) },
	TypeSettleDeadLettersRequest:  func() Message { return new(quirev1.SettleDeadLettersRequest) },
	TypeSettleDeadLettersResponse: func() Message { return new(quirev1.SettleDeadLettersResponse) },
	TypeSyncGroupRequest:          func() Message { return new(quirev1.SyncGroupRequest) },
	TypeSyncGroupResponse:         func() Message { return new(quirev1.SyncGroupResponse) },
	TypeListReadersRequest:        func() Message { return new(quirev1.ListReadersRequest) },
	TypeListReadersResponse:       func() Message { return new(quirev1.ListReadersResponse) },
	TypeDescribeGroupRequest:      func() Message { return new(quirev1.DescribeGroupRequest) },
	TypeDescribeGroupResponse:     func() Message { return new(quirev1.DescribeGroupResponse) },
	TypeResetGroupRequest:         func() Message { return new(quirev1.ResetGroupRequest) },
	TypeResetGroupResponse:        func() Message { return new(quirev1.ResetGroupResponse) },
	TypeDeleteReaderRequest:       func() Message { return new(quirev1.DeleteReaderRequest) },
	TypeDeleteReaderResponse:      func() Message { return new(quirev1.DeleteReaderResponse) },
	TypeAccessRequest:             func() Message { return new(quirev1.AccessRequest) },
	TypeAccessResponse:            func() Message { return new(quirev1.AccessResponse) },

	TypePauseRequest:               func() Message { return new(quirev1.PauseRequest) },
	TypePauseResponse:              func() Message { return new(quirev1.PauseResponse) },
	TypeResetQueueRequest:          func() Message { return new(quirev1.ResetQueueRequest) },
	TypeResetQueueResponse:         func() Message { return new(quirev1.ResetQueueResponse) },
	TypePreviewResetRequest:        func() Message { return new(quirev1.PreviewResetRequest) },
	TypePreviewResetResponse:       func() Message { return new(quirev1.PreviewResetResponse) },
	TypeListReaderLagRequest:       func() Message { return new(quirev1.ListReaderLagRequest) },
	TypeListReaderLagResponse:      func() Message { return new(quirev1.ListReaderLagResponse) },
	TypePeekQueueRequest:           func() Message { return new(quirev1.PeekQueueRequest) },
	TypePeekQueueResponse:          func() Message { return new(quirev1.PeekQueueResponse) },
	TypeCountDeadReasonsRequest:    func() Message { return new(quirev1.CountDeadReasonsRequest) },
	TypeCountDeadReasonsResponse:   func() Message { return new(quirev1.CountDeadReasonsResponse) },
	TypeSettleDeadByReasonRequest:  func() Message { return new(quirev1.SettleDeadByReasonRequest) },
	TypeSettleDeadByReasonResponse: func() Message { return new(quirev1.SettleDeadByReasonResponse) },

	TypeCommitRequest:  func() Message { return new(quirev1.CommitRequest) },
	TypeCommitResponse: func() Message { return new(quirev1.CommitResponse) },

	TypeCheckBucketRequest:  func() Message { return new(quirev1.CheckBucketRequest) },
	TypeCheckBucketResponse: func() Message { return new(quirev1.CheckBucketResponse) },
	TypeAdoptBucketRequest:  func() Message { return new(quirev1.AdoptBucketRequest) },
	TypeAdoptBucketResponse: func() Message { return new(quirev1.AdoptBucketResponse) },

	TypeEraseRequest:  func() Message { return new(quirev1.EraseRequest) },
	TypeEraseResponse: func() Message { return new(quirev1.EraseResponse) },
}

// New returns an empty message of type t, or nil if t is unknown.
func New(t Type) Message {
	if make, ok := messages[t]; ok {
		return make()
	}
	return nil
}

// HasPayload reports whether raw batches, a value, a file or effects may follow a message of type t.
func (t Type) HasPayload() bool {
	switch t {
	case TypeProduceRequest, TypeDelivery, TypeWriteKeyRequest, TypeReadKeyResponse, TypeAccessFileRequest, TypeCommitRequest:
		return true
	}
	return false
}

// String returns the message name, or the number of an unknown type.
func (t Type) String() string {
	if m := New(t); m != nil {
		return string(m.ProtoReflect().Descriptor().Name())
	}
	return "type " + strconv.Itoa(int(t))
}

// Frame is a frame read from a connection.
type Frame struct {
	Type Type
	// ID is the correlation ID, which a response copies from its request. ID 0 refers to the connection as a
	// whole.
	ID uint64
	// Message is the encoded message. It is valid until the next call of the
	// Reader.
	Message []byte
	// Payload holds the bytes after the message. The caller owns it.
	Payload []byte
}
