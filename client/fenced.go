package client

// Fenced describes the loss of a group membership. See [OnFenced].
type Fenced struct {
	// Uncommitted is the number of records of the last poll whose commit was not accepted. Expect the group to
	// deliver them again, to this member or another one. It is 0 if everything polled had been committed.
	Uncommitted int
	// Err is the broker's error, with the code [github.com/quirelog/quire/status.MemberFenced].
	Err error
}

// OnFenced sets a function that is called when the member learns that it was fenced: its session expired or the
// group was reset, so other members may have read its records. [Member.Poll] rejoins the group without returning
// an error, so a poll that succeeds proves that the previous batch was committed only if f was not called.
//
// f is called once for each lost membership, from Poll, [Member.PollMax] or [Member.Commit] on the caller's
// goroutine, before any record of the next membership is returned. It must not call those methods or
// [Member.Close]; to stop the member, cancel the poll's context. Close does not call f: it returns an error if
// its own commit is rejected.
func OnFenced(f func(Fenced)) MemberOption {
	return func(cfg *memberConfig) {
		if cfg.onFenced = nil; f != nil {
			cfg.onFenced = &f
		}
	}
}
