package git

import "sync"

// stderrBuffer retains the first maxMessageBytes of a server's standard error.
type stderrBuffer struct {
	mu   sync.Mutex
	data []byte
}

func (s *stderrBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.data = append(s.data, p[:min(len(p), maxMessageBytes-len(s.data))]...)
	return len(p), nil
}

func (s *stderrBuffer) sanitizedText() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sanitizeMessage(string(s.data))
}
