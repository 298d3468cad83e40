package wire

import (
	"math"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// The functions in this file adjust the traits of a row to the contents of a message.

// waiting returns t for a request that waits up to ms milliseconds for something to deliver.
func (t Traits) waiting(ms uint32) Traits {
	t.LongPoll, t.Wait = ms > 0, time.Duration(ms)*time.Millisecond
	return t
}

// filtering returns t for a request that has the filter f, which may be nil.
func (t Traits) filtering(f *quirev1.Filter) Traits {
	if len(f.GetHeaders()) > 0 {
		t.Feature = feature.Browsing
	}
	return t
}

func refineProduce(m *quirev1.ProduceRequest, t Traits) Traits {
	if m.WantIds {
		t.Feature, t.FeatureName = feature.AppendIDs, "returning record IDs"
	}
	return t
}

func refineFetch(m *quirev1.FetchRequest, t Traits) Traits {
	return t.waiting(m.WaitMs).filtering(m.Filter)
}

func refineSubscribe(m *quirev1.SubscribeRequest, t Traits) Traits {
	t.Wait = math.MaxInt64 // a subscription is never overdue
	return t.filtering(m.Filter)
}

func refineReadBackward(m *quirev1.ReadBackwardRequest, t Traits) Traits {
	if len(m.ValueContains) > 0 {
		t.Feature, t.FeatureName = feature.ValueSearch, "searching values"
	}
	return t
}

func refineWriteKey(m *quirev1.WriteKeyRequest, t Traits) Traits {
	switch {
	case m.MessageId != nil:
		t.Feature = feature.ScopedMessageIDs
	case m.KeepTtl || m.Change == quirev1.WriteKeyRequest_CHANGE_TOUCH:
		// A broker of the first release would treat a touch as a put of an empty value.
		t.Feature = feature.KeepTTL
	}
	return t
}

func refineClaim(m *quirev1.ClaimRequest, t Traits) Traits {
	t.Creates = !m.Existing
	return t.waiting(m.WaitMs)
}

func refineSettle(m *quirev1.SettleRequest, t Traits) Traits {
	switch m.Verdict {
	case quirev1.SettleRequest_VERDICT_RELEASE:
		t.Feature, t.FeatureName = feature.Release, "releasing jobs"
	case quirev1.SettleRequest_VERDICT_SNOOZE:
		t.Feature, t.FeatureName = feature.Snooze, "snoozing jobs"
	case quirev1.SettleRequest_VERDICT_NACK:
		if m.DefaultDelayMs > 0 {
			t.Feature = feature.RetryDelays
		}
	}
	return t
}

func refineAlterQueue(m *quirev1.AlterQueueRequest, t Traits) Traits {
	if m.ClearMissed {
		t.Feature, t.Creates = feature.ClearMissed, false
	}
	if len(m.RestoredJobs) > 0 {
		t.Feature, t.FeatureName, t.Creates = feature.RestoredReaders, "restoring jobs", false
	}
	return t
}

func refineResetQueue(m *quirev1.ResetQueueRequest, t Traits) Traits {
	t.Creates = !m.Purge
	return t
}

func refineSyncGroup(m *quirev1.SyncGroupRequest, t Traits) Traits {
	t.Creates, t.SavesPosition = m.Join, m.Cursor != ""
	return t.waiting(m.WaitMs)
}

func refineCommit(m *quirev1.CommitRequest, t Traits) Traits {
	if m.Queue != "" {
		t.Shards = AnyShard
	}
	if m.Failure != nil { // an older broker would ignore it, and acknowledge the jobs
		t.Feature, t.FeatureName = feature.FailureCommits, "committing effects with a nack, reject or snooze"
	}
	return t
}

func refineClusterStatus(m *quirev1.ClusterStatusRequest, t Traits) Traits {
	t.Cancels = m.LivenessOnly
	return t
}

func refinePlan(m *quirev1.PlanRequest, t Traits) Traits {
	if m.Plan == quirev1.PlanRequest_PLAN_SPLIT_VNODE { // a second attempt would split the vnode again
		t.Retry = RetryNever
	}
	return t
}

func refineAccess(m *quirev1.AccessRequest, t Traits) Traits {
	switch {
	case m.Action == quirev1.AccessRequest_ACTION_EXPORT:
		t.Feature, t.Retry = feature.BackupAccess, RetryAlways
	case m.Action == quirev1.AccessRequest_ACTION_SET_BACKUP_KEY:
		t.Feature = feature.BackupAccess
	case m.Action == quirev1.AccessRequest_ACTION_ROTATE:
		t.Feature = feature.Rotation
	case m.IfAbsent: // an older broker would ignore it, and replace the permissions
		t.Feature = feature.CreateIdentity
	case m.TenantAdmin:
		t.Feature = feature.Delegation
	case m.Action >= quirev1.AccessRequest_ACTION_SET_QUOTA || m.Tenant != "" || len(m.Quota) > 0:
		t.Feature = feature.Tenants
	}
	return t
}

func refineAccessFile(m *quirev1.AccessFileRequest, t Traits) Traits {
	if m.Apply {
		t.Retry = RetryNever
	}
	return t
}

func refineBackupCatalog(m *quirev1.BackupCatalogRequest, t Traits) Traits {
	switch {
	case m.PauseTransactionsMs != nil:
		t.Feature = feature.Transactions
	case m.Completed:
		t.Feature = feature.LastBackup
	}
	return t
}
