package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// dropRequest is the content of a DATABASE.drop file.
type dropRequest struct {
	Owner    string `json:"owner"`
	Database string `json:"database"`
	Expires  int64  `json:"expires"`

	file requestFile
}

// readDropRequests returns the valid requests in a directory. A host that was killed can leave an expired one.
func readDropRequests(directory string) []dropRequest {
	var requests []dropRequest
	paths, _ := filepath.Glob(filepath.Join(directory, "[^.]*.drop"))
	for _, path := range paths {
		text, err := os.ReadFile(path)
		request := dropRequest{file: newRequestFile(path, text)}
		if err == nil && json.Unmarshal(text, &request) == nil && request.Owner != "" && time.Now().Unix() < request.Expires {
			requests = append(requests, request)
		}
	}
	return requests
}

// dropDatabase deletes a module's database, its owner and its logins. It can be repeated.
func (s *server) dropDatabase(ctx context.Context, request dropRequest, grants []grant, unreadable []string) error {
	name := request.Database
	d, exists := s.databases[name]
	owned := s.roles[name].holdsDataOf(request.Owner)
	user := slices.IndexFunc(grants, func(g grant) bool { return g.Database == name })
	switch {
	case user >= 0:
		return refuse("%s on %s still has a grant for database %s", grants[user].Consumer, grants[user].Node, name)
	case len(unreadable) > 0:
		return refuse("grant file %s is unreadable, and may be for database %s", unreadable[0], name)
	case exists && (!owned || d.owner != name):
		return refuse("database %s does not belong to module %s", name, request.Owner)
	case !owned:
		return nil
	}
	if err := s.exec(ctx, "DROP DATABASE IF EXISTS "+quoteName(name)); err != nil {
		return fmt.Errorf("drop database %s: %w", name, err)
	}
	ownsAnother := map[string]bool{} // such as one that a reverted restore has kept; PostgreSQL cannot drop its owner
	for other, d := range s.databases {
		if other != name {
			ownsAnother[d.owner] = true
		}
	}
	var statements []string
	for roleName, r := range s.roles {
		if r.database == name && !ownsAnother[roleName] {
			statements = append(statements, "DROP ROLE "+quoteName(roleName))
		}
	}
	if err := s.exec(ctx, statements...); err != nil {
		return fmt.Errorf("drop the roles of database %s: %w", name, err)
	}
	s.log.Info("database dropped", "database", name, "module", request.Owner)
	return nil
}
