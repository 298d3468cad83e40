// Package kafkatxn holds the rules of Kafka's transactions.
//
// A transactional ID has an entry, in which each of its transactions is decided. The partitions and groups that a transaction changes
// are its participants. Each gets a [Begin] before the first write, and a marker after the decision. No process coordinates this: any node
// may send any step again, at any later time. model/transactions.pml checks these rules.
package kafkatxn

// Name identifies a transactional ID. Each identity has its own, so that it cannot fence the producers of another.
type Name struct {
	Tenant, Identity, ID string
}

// Txn identifies one transaction.
type Txn struct {
	Name
	Producer int64
	// Epoch is the one with which the producer writes. In an Abort that fences the producer, it is the raised one.
	Epoch int16
	// Number counts the transactions of Producer from 1, across its epochs.
	Number uint64
	// Timeline is that of the catalog when Producer was issued. It changes with each restore that may have lost writes.
	Timeline uint64
}

// Step is what a participant is told about a transaction. The values are stored and sent.
type Step uint8

// The steps. Commit and Abort are the markers.
const (
	Begin Step = iota + 1
	Commit
	Abort
)
