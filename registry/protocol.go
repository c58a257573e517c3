package registry

import (
	"encoding/json"
	"net/http"
	"regexp"
	"time"
)

// Drain is how long a server waits for in-flight requests during shutdown.
const Drain = 10 * time.Second

var repositoryPattern = regexp.MustCompile(`^[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*$`)

// IsRepository reports whether name is a valid OCI repository name.
func IsRepository(name string) bool { return repositoryPattern.MatchString(name) }

// Refuse writes an error response in the OCI distribution format.
func Refuse(w http.ResponseWriter, status int, code, message string) {
	type entry struct {
		Code    string `json:"code"`
		Message string `json:"message"`
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string][]entry{"errors": {{code, message}}})
}
