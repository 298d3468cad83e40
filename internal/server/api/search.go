package api

import "github.com/quirelog/quire/internal/broker/logreader"

// ValueSearch selects the records of a backward read by text in their value.
type ValueSearch = logreader.ValueSearch
