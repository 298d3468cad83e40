// Package api is the request API between the protocol servers and the broker. A server translates its protocol into
// calls of this package, and imports nothing below it.
//
// A broker has one [Service], which logs clients in and returns a [Session]. A broker without authentication runs the
// same code with an unrestricted identity. A session groups its operations into [Log], [Keys], [Groups], [Queues],
// [Transactions], [Streams], [Redis] and [Admin]. Requests and results are plain data, except for the handlers of
// a [RedisOp] and a [RedisTransaction].
//
// # What every operation does
//
//  1. It checks the client's permission, and audits a refusal. A client without any permission on a topic gets the
//     error for a missing topic.
//  2. It resolves a short topic name in the client's tenant.
//  3. If it reads or writes data, it waits for the client's quota or is rejected. Such a rejection is
//     counted in the metrics, but not audited.
//  4. It calls the [Backend].
//  5. It charges the bytes that were read or written. An administrative change is audited instead.
//
// A server never charges a quota. It may ask whether calls can wait for one ([Session.HasQuota]), and it may have a
// request admitted before it reads a body or reserves memory ([Session.Admit]), or before the first of several calls
// ([Redis.Admit]).
//
// # Adding an administrative operation
//
//  1. Add the request and response messages to native.proto, and their frame types to package wire.
//  2. Implement the operation in the broker, and add its method to [Backend].
//  3. Add a row to [Operations], with the permission, audit name, frame and route.
//  4. Add the call to the Go client and the command line.
//
// If the operation has no result, both servers now serve it and the OpenAPI document lists it. An operation with a
// result has a typed method instead of Operation.run, and each server needs a function that encodes the result. The
// conformance test in this package fails until it has a case for the new row.
package api
