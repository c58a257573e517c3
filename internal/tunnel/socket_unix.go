//go:build unix

package tunnel

// socket is the type of a socket descriptor in package syscall.
type socket = int
