// Package jobs runs typed background jobs on Quire's queues.
//
// A [Definition] names a topic and a queue, and gives the type of the jobs' arguments. Producers and workers share it:
//
//	var Mails = jobs.Define[Mail]("mails", "sender")
//
//	_, err := Mails.Enqueue(ctx, c, Mail{To: "ada"}, jobs.Delay(time.Hour))
//
//	w := &jobs.Worker{ShutdownTimeout: 20 * time.Second}
//	jobs.Handle(w, Mails, send, jobs.Limits{Concurrency: 10, Timeout: time.Minute})
//	err = w.Run(ctx, c)
//
// c comes from [client.Dial]. The topic must exist. The queue's settings, such as max-attempts and backoff, belong to
// `quire apply`; this package never changes them.
//
// # Results
//
// A handler that returns nil has finished its job. After an error, a panic or a timeout, the failure is logged and the job is
// retried, until it runs out of attempts and becomes a dead letter. [Reject], [RetryAfter], [Snooze] and [ErrRetryLater] ask for
// something else.
//
// A job can run more than once, for example if its worker crashes. Writes that the handler adds to job.Tx are applied exactly
// once, together with the job's success: further jobs ([Definition.EnqueueIn]), records, cache entries and counts. Those in
// job.FailureTx are applied with its failure. [client.Queue.Process], on which a [Worker] is built, has all the rules.
//
// # Payloads
//
// The arguments are the record's value, as plain JSON, so a program in any language can enqueue or handle a job. A payload that
// does not decode becomes a dead letter at once, with the field and the cause. If the type of the arguments has a method
// Validate() error, it is called before a job is enqueued and after it is decoded. Use it for required fields.
//
// # Testing
//
// To test a handler without a broker, call it with [Definition.NewJob] and check [Definition.EnqueuedIn] or
// [client.Tx.Effects]. To include retries, delays and transactions, call [Worker.Drain] with a broker of package
// [github.com/quirelog/quire/quiretest].
package jobs
