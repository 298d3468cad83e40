package wire

// IsCoordinatedWrite reports whether requests of this type have the trait Mutates.
func (t Type) IsCoordinatedWrite() bool {
	r := Lookup(t)
	return r != nil && r.Mutates
}
