package grants

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// DropRequest is the content of a DATABASE.drop file.
type DropRequest struct {
	Owner    string `json:"owner"`
	Database string `json:"database"`
	Expires  int64  `json:"expires"`

	File File `json:"-"`
}

// ReadDropRequests returns the valid requests in a directory. A host that was killed can leave an expired one.
func ReadDropRequests(directory string) []DropRequest {
	var requests []DropRequest
	paths, _ := filepath.Glob(filepath.Join(directory, "[^.]*.drop"))
	for _, path := range paths {
		text, err := os.ReadFile(path)
		request := DropRequest{File: newFile(path, text)}
		if err == nil && json.Unmarshal(text, &request) == nil && request.Owner != "" && time.Now().Unix() < request.Expires {
			requests = append(requests, request)
		}
	}
	return requests
}

// CheckUnused refuses the request while a grant may name its database. The arguments are the results of [Read].
func (r DropRequest) CheckUnused(grants []Grant, unreadable []string) error {
	if user := slices.IndexFunc(grants, func(g Grant) bool { return g.Database == r.Database }); user >= 0 {
		return Refuse("%s on %s still has a grant for database %s", grants[user].Consumer, grants[user].Node, r.Database)
	}
	if len(unreadable) > 0 {
		return Refuse("grant file %s is unreadable, and may be for database %s", unreadable[0], r.Database)
	}
	return nil
}
