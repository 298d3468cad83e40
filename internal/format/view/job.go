package view

import (
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Job is the JSON form of the state of one job of a queue.
type Job struct {
	ID         string `json:"id"`
	State      string `json:"state"`
	Attempts   uint32 `json:"attempts"`
	Due        string `json:"due,omitempty"`
	Blocked    bool   `json:"blocked,omitempty"`
	Unread     bool   `json:"unread,omitempty"`
	Paused     bool   `json:"paused,omitempty"`
	Redriven   bool   `json:"redriven,omitempty"`
	Consumer   string `json:"consumer,omitempty"`
	LeaseEnds  string `json:"lease_ends,omitempty"`
	Committing bool   `json:"committing,omitempty"`
	Reason     string `json:"reason,omitempty"`
	Died       string `json:"died,omitempty"`
	DeadLetter string `json:"dead_letter,omitempty"`
	Canceled   bool   `json:"canceled,omitempty"`

	Errors []JobError `json:"errors,omitempty"`
}

// JobError is the JSON form of a failed attempt.
type JobError struct {
	Attempt  uint32 `json:"attempt"`
	Time     string `json:"time"`
	Consumer string `json:"consumer,omitempty"`
	Reason   string `json:"reason"`
}

// JobOf renders the state of a job.
func JobOf(m *quirev1.JobResponse) Job {
	var errors []JobError
	for _, e := range m.Errors {
		errors = append(errors, JobError{e.Attempt, jsonl.Micros(e.TimeUs), e.Consumer, e.Reason})
	}
	return Job{
		ID: m.Id, State: JobState(m.State), Attempts: m.Attempts, Due: jsonl.Micros(m.DueUs),
		Blocked: m.Blocked, Unread: m.Unread, Paused: m.Paused, Redriven: m.Redriven,
		Consumer: m.Consumer, LeaseEnds: jsonl.Micros(m.LeaseEndsUs), Committing: m.Committing,
		Reason: m.Reason, Died: jsonl.Micros(m.DiedUs), DeadLetter: m.DeadLetter, Canceled: m.Canceled, Errors: errors,
	}
}

// JobState returns the name of a job's state.
func JobState(s quirev1.JobResponse_State) string {
	switch s {
	case quirev1.JobResponse_STATE_WAITING:
		return "waiting"
	case quirev1.JobResponse_STATE_DELAYED:
		return "delayed"
	case quirev1.JobResponse_STATE_LEASED:
		return "leased"
	case quirev1.JobResponse_STATE_DEAD:
		return "dead"
	case quirev1.JobResponse_STATE_DONE:
		return "done"
	}
	return "unknown"
}
