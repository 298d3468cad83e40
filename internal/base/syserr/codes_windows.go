package syserr

import "golang.org/x/sys/windows"

var native = codes{
	noSpace: []error{windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED},
	exhausted: []error{
		windows.ERROR_TOO_MANY_OPEN_FILES, windows.ERROR_NOT_ENOUGH_MEMORY, windows.ERROR_OUTOFMEMORY, windows.ERROR_NO_SYSTEM_RESOURCES,
	},
	// Renaming over an open file fails with ERROR_ACCESS_DENIED.
	busy:    []error{windows.ERROR_SHARING_VIOLATION, windows.ERROR_LOCK_VIOLATION, windows.ERROR_ACCESS_DENIED},
	refused: []error{windows.WSAECONNREFUSED, windows.ERROR_CONNECTION_REFUSED},
}
