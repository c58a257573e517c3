package registry

import "time"

// RetryAfter exposes parseRetryAfter to external tests.
func RetryAfter(header string) time.Duration { return parseRetryAfter(header, time.Now()) }
