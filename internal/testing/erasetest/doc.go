// Package erasetest has only tests. They delete data through the protocols of whole brokers, and then search every byte of
// their disks, backups and bucket for it. They run in virtual time, with a shortened day unless QUIRE_LONG is set.
package erasetest
