//go:build !race

package eventloop

func raceBeforeWrite() {}

func raceAfterRead(uintptr) {}
