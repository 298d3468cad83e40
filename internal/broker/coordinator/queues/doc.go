// Package queues serves queues. The rules of delivery are in the pure package state/queue, imported as rq. This package
// does the I/O that they need: it reads the log, stores dead letters and delayed records, and shards a busy queue.
//
// # Parts
//
// A [Service] exists once per broker. For each queue, or shard of a queue, that the broker coordinates, it creates a
// queue, which only connects the parts below and passes requests to them. All parts share one instance: the queue's
// identity, lock, clock, rq.State and rq.Dispatcher. A part owns its other fields, and holds pointers to the parts that it
// calls, which come earlier in this list.
//
//	shardSet       calls the other shards, and keeps their settings in step
//	balancer       divides the queue's limits among the shards
//	sharder        decides when to shard the queue, and does so
//	rescuer        finds the records that compaction has removed from the log
//	payloads       reads an open record from wherever it is, and postpones it while that fails (outages)
//	waitingJobs    moves waiting and redriven jobs into runs on disk and back, and maintains the runs
//	logReader      reads the log ahead of the claims
//	letterMover    moves dead letters to the side store of the queue's node
//	letterCounter  corrects the count of dead letters
//	deadLetters    writes, lists and searches dead letters
//	claims         leases records to consumers
//	settler        acks, nacks, rejects, releases, snoozes and extends leases
//	transactions   acks records together with other writes
//	redriver       redrives and discards dead letters
//	jobControl     inspects, cancels and runs one job of this shard
//	jobs           finds the shard or the dead letter for a request about one job
//	missedRecords  counts the records that retention has removed
//	describer      reports counts and ages
//	peeker         lists jobs by their state
//	controls       changes settings, pauses and resumes
//	resetter       purges the queue or moves its cursor
//	importer       adds the jobs and dead letters of a backup
//	supersededJobs ends the jobs that the compaction of a partition has removed
//	keyEraser      deletes the copies of erased records, with a pageEraser and a letterEraser
//	remover        deletes the queue, with an eraser
//
// deadLetters writes through a moveJob. storeKeys defines the keys of everything that a queue stores apart from its state,
// and letterStore finds its dead letters. Work that is retried with backoff runs in a backgroundTask.
//
// A [Route] belongs to the broker of a client, and finds the shard for its requests. A [ClaimWait] lets a worker that stops end
// the wait of its claim.
//
// # The path of a record
//
// The logReader adds a record to the state, and its payload to the prefetch buffer. A claim asks the dispatcher what to do
// until it is told to deliver, and then leases the record, which needs no write. An ack removes the record, and is
// answered once the session has stored the state. A record that has to wait stays in the state until the parker has
// written it to a run, and one without attempts left until its moveJob has stored a dead letter. A redrive replaces the
// letter with a key, which the inbox moves into a run, so the job returns like any other that has waited. [Service.Begin]
// takes the same steps as a request that may block, and declines where that would wait.
//
// # Locking
//
// A queue has one mutex, q.mu, which is the lock of its session. It guards the state, the dispatcher and the fields of all
// parts. It is never held during I/O. A method locks for itself, unless its comment or that of its type says that the
// caller must hold q.mu.
//
// A caller's lock is released only by instance.awaitChange and instance.unlocked, and a method that uses them says so.
// Afterwards anything may have changed, and the session may be closed. A change that can let a waiting request proceed
// must be followed by instance.notify.
//
// A requestLock serializes slow operations, and is taken before q.mu. Service.mu, Route.mu and workerClaims.mu are
// never held together with q.mu.
//
// # Ownership
//
// Another broker can take a queue over at any time. A response that depends on the state must therefore follow either a
// save or session.Session.ConfirmOwnership.
//
// A write to another store can also be applied long after it has failed. All such writes go through instance.openStore, which
// confirms the ownership and makes them conditional on the queue's statestore.Fence in that store. Code that concludes from a
// read that a key is gone for good must first stop the late writes, by raising that fence.
package queues
