//go:build unix

package stream

// socket is the type of a socket descriptor in package syscall.
type socket = int
