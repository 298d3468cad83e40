package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/record"
)

// This file and deprecated_admin.go keep the names of earlier releases working. They contain no logic.

// Wait is the former name of [FetchMaxWait].
//
// Deprecated: Use FetchMaxWait.
func Wait(d time.Duration) FetchOption { return FetchMaxWait(d) }

// MaxRecords is the former name of [FetchMaxRecords].
//
// Deprecated: Use FetchMaxRecords.
func MaxRecords(n int) FetchOption { return FetchMaxRecords(n) }

// MaxBytes is the former name of [FetchMaxBytes].
//
// Deprecated: Use FetchMaxBytes.
func MaxBytes(n int) FetchOption { return FetchMaxBytes(n) }

// MaxWait is the former name of [MaxFetchWait].
//
// Deprecated: Use MaxFetchWait.
const MaxWait = MaxFetchWait

// MaxWaiting is the former name of [MaxPendingRecords].
//
// Deprecated: Use MaxPendingRecords.
const MaxWaiting = MaxPendingRecords

// WaitFor is the former name of [ClaimMaxWait].
//
// Deprecated: Use ClaimMaxWait.
func WaitFor(d time.Duration) ClaimOption { return ClaimMaxWait(d) }

// PollWait is the former name of [PollMaxWait].
//
// Deprecated: Use PollMaxWait.
func PollWait(d time.Duration) MemberOption { return PollMaxWait(d) }

// Waiting is the former name of [MaxPending].
//
// Deprecated: Use MaxPending.
func Waiting(records int) SubscribeOption { return MaxPending(records) }

// Window is the former name of [SubscribeWindow].
//
// Deprecated: Use SubscribeWindow.
func Window(records, bytes int) SubscribeOption { return SubscribeWindow(records, bytes) }

// WithOverflow is the former name of [SubscribeOverflow].
//
// Deprecated: Use SubscribeOverflow.
func WithOverflow(o Overflow) SubscribeOption { return SubscribeOverflow(o) }

// Block is the former name of [OverflowBlock].
//
// Deprecated: Use OverflowBlock.
const Block = OverflowBlock

// DropOldest is the former name of [OverflowDropOldest].
//
// Deprecated: Use OverflowDropOldest.
const DropOldest = OverflowDropOldest

// DropNewest is the former name of [OverflowDropNewest].
//
// Deprecated: Use OverflowDropNewest.
const DropNewest = OverflowDropNewest

// Disconnect is the former name of [OverflowDisconnect].
//
// Deprecated: Use OverflowDisconnect.
const Disconnect = OverflowDisconnect

// Key is the former name of [FilterKey].
//
// Deprecated: Use FilterKey.
func Key(key []byte) FilterOption { return FilterKey(key) }

// KeyPrefix is the former name of [FilterKeyPrefix].
//
// Deprecated: Use FilterKeyPrefix.
func KeyPrefix(prefix []byte) FilterOption { return FilterKeyPrefix(prefix) }

// Linger is the former name of [ProducerLinger].
//
// Deprecated: Use ProducerLinger.
func Linger(d time.Duration) ProducerOption { return ProducerLinger(d) }

// BatchBytes is the former name of [ProducerBatchBytes].
//
// Deprecated: Use ProducerBatchBytes.
func BatchBytes(n int) ProducerOption { return ProducerBatchBytes(n) }

// BatchRecords is the former name of [ProducerBatchRecords].
//
// Deprecated: Use ProducerBatchRecords.
func BatchRecords(n int) ProducerOption { return ProducerBatchRecords(n) }

// MaxInFlight is the former name of [ProducerMaxInFlight].
//
// Deprecated: Use ProducerMaxInFlight.
func MaxInFlight(n int) ProducerOption { return ProducerMaxInFlight(n) }

// MaxBuffered is the former name of [ProducerMaxBuffered].
//
// Deprecated: Use ProducerMaxBuffered.
func MaxBuffered(bytes int) ProducerOption { return ProducerMaxBuffered(bytes) }

// WithCompression is the former name of [ProducerCompression].
//
// Deprecated: Use ProducerCompression.
func WithCompression(c Compression) ProducerOption { return ProducerCompression(c) }

// Session is the former name of [MemberSessionTimeout].
//
// Deprecated: Use MemberSessionTimeout.
func Session(d time.Duration) MemberOption { return MemberSessionTimeout(d) }

// BeginAt is the former name of [StartAt].
//
// Deprecated: Use StartAt.
func BeginAt(from From) MemberOption { return StartAt(from) }

// Lease is the former name of [ClaimLease].
//
// Deprecated: Use ClaimLease.
func Lease(d time.Duration) ClaimOption { return ClaimLease(d) }

// Workers is the former name of [ProcessWorkers].
//
// Deprecated: Use ProcessWorkers.
func Workers(n int) ClaimOption { return ProcessWorkers(n) }

// Internal is the former name of [ListInternal].
//
// Deprecated: Use ListInternal.
func Internal() ListOption { return ListInternal() }

// Start is the former name of [FromStart].
//
// Deprecated: Use FromStart.
func Start() From { return FromStart() }

// End is the former name of [FromEnd].
//
// Deprecated: Use FromEnd.
func End() From { return FromEnd() }

// At is the former name of [FromTime].
//
// Deprecated: Use FromTime.
func At(t time.Time) From { return FromTime(t) }

// Cursor is the former name of [FromCursor].
//
// Deprecated: Use FromCursor.
func Cursor(cursor string) From { return FromCursor(cursor) }

// Description is the former name of [TopicDescription].
//
// Deprecated: Use TopicDescription.
type Description = TopicDescription

// GroupInfo is the former name of [GroupDescription].
//
// Deprecated: Use GroupDescription.
type GroupInfo = GroupDescription

// QueueInfo is the former name of [QueueDescription].
//
// Deprecated: Use QueueDescription.
type QueueInfo = QueueDescription

// Fetched is the former name of [FetchResult].
//
// Deprecated: Use FetchResult.
type Fetched = FetchResult

// Reading is the former name of [Reader].
//
// Deprecated: Use Reader.
type Reading = Reader

// Append is the former name of [Client.AppendIf].
//
// Deprecated: Use Client.AppendIf.
func (c *Client) Append(ctx context.Context, topic string, recs []record.Record, condition WriteOption) (version string, err error) {
	return c.AppendIf(ctx, topic, recs, condition)
}

// Set is the former name of [Queue.Alter].
//
// Deprecated: Use Queue.Alter.
func (q *Queue) Set(ctx context.Context, values map[string]string) (map[string]string, error) {
	return q.Alter(ctx, values)
}

// ID is the former name of [Member.RecordID].
//
// Deprecated: Use Member.RecordID.
func (m *Member) ID(i int) string { return m.RecordID(i) }

// ID is the former name of [Reader.RecordID].
//
// Deprecated: Use Reader.RecordID.
func (r *Reader) ID() string { return r.RecordID() }

// ID is the former name of [Subscription.RecordID].
//
// Deprecated: Use Subscription.RecordID.
func (s *Subscription) ID() string { return s.RecordID() }

// Join is the former name of [Group.Join].
//
// Deprecated: Use Group.Join.
func (c *Client) Join(ctx context.Context, topic, group string, opts ...MemberOption) (*Member, error) {
	return c.Group(topic, group).Join(ctx, opts...)
}

// DescribeGroup is the former name of [Group.Describe].
//
// Deprecated: Use Group.Describe.
func (c *Client) DescribeGroup(ctx context.Context, topic, group string) (GroupDescription, error) {
	return c.Group(topic, group).Describe(ctx)
}

// ResetGroup is the former name of [Group.Reset].
//
// Deprecated: Use Group.Reset.
func (c *Client) ResetGroup(ctx context.Context, topic, group string, to From) (cursor string, err error) {
	return c.Group(topic, group).Reset(ctx, to)
}

// DeleteGroup is the former name of [Group.Delete].
//
// Deprecated: Use Group.Delete.
func (c *Client) DeleteGroup(ctx context.Context, topic, group string) error {
	return c.Group(topic, group).Delete(ctx)
}
