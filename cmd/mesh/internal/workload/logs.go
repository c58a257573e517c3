package workload

import (
	"time"
)

const (
	// FollowWaitSeconds is how long a host waits for new log lines before it returns an empty result.
	FollowWaitSeconds = 5
	// AcceptTimeout is how long a connected host has to accept a log request once another node has responded.
	AcceptTimeout = 10 * time.Second
)
