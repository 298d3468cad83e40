package wire

import (
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// JobListState returns the state with the given name, such as "ready", or invalid_argument.
func JobListState(name string) (quirev1.JobListState, error) {
	state := quirev1.JobListState_value["JOB_LIST_STATE_"+strings.ToUpper(name)]
	if state == 0 || name != strings.ToLower(name) {
		return 0, status.New(status.InvalidArgument, "state must be ready, leased, delayed, retrying or blocked, got %.40q", name)
	}
	return quirev1.JobListState(state), nil
}

// TimeBound returns the since_us or until_us of a search for dead letters. Only the zero time gives 0, which means no limit.
func TimeBound(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	if micros := t.UnixMicro(); micros != 0 {
		return micros
	}
	return 1
}

// SearchesLetters reports whether m lists dead letters in time order.
func SearchesLetters(m *quirev1.ListDeadLettersRequest) bool {
	return m.Order != quirev1.ListDeadLettersRequest_ORDER_UNSPECIFIED || len(m.Search) > 0 || m.SinceUs != 0 || m.UntilUs != 0
}

func refineListDeadLetters(m *quirev1.ListDeadLettersRequest, t Traits) Traits {
	if SearchesLetters(m) {
		t.Feature, t.FeatureName = feature.JobLists, "sorting and searching dead letters"
	}
	return t
}

func refinePeek(m *quirev1.PeekQueueRequest, t Traits) Traits {
	if m.State != quirev1.JobListState_JOB_LIST_STATE_UNSPECIFIED {
		t.Feature, t.FeatureName = feature.JobLists, "listing jobs by their state"
	}
	if m.Reason != nil {
		t.Feature, t.FeatureName = feature.JobErrors, "listing jobs by reason"
	}
	return t
}

func refineCountReasons(m *quirev1.CountDeadReasonsRequest, t Traits) Traits {
	if m.Retrying {
		t.Feature, t.FeatureName = feature.JobErrors, "counting retries by reason"
	}
	return t
}
