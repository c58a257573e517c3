package stream

import "syscall"

// socket is the type of a socket descriptor in package syscall.
type socket = syscall.Handle
