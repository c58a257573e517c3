package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// grant describes the PostgreSQL role and database to create for one consuming module. It is the JSON content
// of a grant file, in format version 1.
type grant struct {
	Schema    int               `json:"schema"`
	Consumer  string            `json:"consumer"`
	Node      string            `json:"node"`
	Provision string            `json:"provision"`
	User      string            `json:"user"`
	Password  string            `json:"password"`
	Database  string            `json:"database"`
	Wishes    map[string]string `json:"wishes"`
	Owner     string            `json:"owner"`  // the module that a shared database belongs to
	Create    string            `json:"create"` // "first", "always" or "never"; see checkMayCreate

	file requestFile
}

func (g grant) shared() bool { return g.Owner != "" }

func (g grant) label() label {
	if g.shared() {
		return label{sharedLogin, g.Consumer, g.Node, g.Database}
	}
	return label{perNodeRole, g.Consumer, g.Node, g.User}
}

// identifier matches valid role and database names. PostgreSQL truncates names longer than 63 bytes, so
// longer ones could collide.
var identifier = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_.-]{0,62}$`)

// readGrants reads all grants in a directory. Invalid files are reported in err and listed in unreadable, so
// that the caller does not treat their grants as revoked.
func readGrants(directory string) (grants []grant, unreadable []string, err error) {
	files, err := os.ReadDir(directory)
	if err != nil {
		return nil, nil, err
	}
	var problems []error
	byUser := map[string]string{}
	for _, file := range files {
		name := file.Name()
		if file.IsDir() || strings.HasPrefix(name, ".") || filepath.Ext(name) != ".json" {
			continue
		}
		g, err := readGrant(filepath.Join(directory, name))
		if err == nil && byUser[g.User] != "" {
			err = fmt.Errorf("role %s is already used by grant file %s", g.User, byUser[g.User])
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("read grant file %s: %w", name, err))
			unreadable = append(unreadable, name)
			continue
		}
		byUser[g.User] = name
		grants = append(grants, g)
	}
	return grants, unreadable, errors.Join(problems...)
}

func readGrant(path string) (grant, error) {
	var g grant
	text, err := os.ReadFile(path)
	if err != nil {
		return g, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&g); err != nil {
		return g, errors.New("invalid grant file: expected JSON in format version 1") // omit the decoder's error, which could quote a password
	}
	if _, err := decoder.Token(); err != io.EOF {
		return g, errors.New("unexpected data after the grant's JSON object")
	}
	g.file = newRequestFile(path, text)
	if g.Database == "" {
		g.Database = g.User
	}
	switch {
	case g.Schema != 1:
		return g, fmt.Errorf("unsupported schema %d in grant file, expected 1", g.Schema)
	case g.Consumer == "" || g.Node == "" || g.Password == "":
		return g, errors.New("consumer, node and password are required in a grant file")
	case strings.ContainsFunc(g.Password, func(r rune) bool { return r < ' ' || r > '~' }):
		return g, errors.New("the grant's password must be printable ASCII")
	case !identifier.MatchString(g.User) || !identifier.MatchString(g.Database):
		return g, fmt.Errorf("user %q and database %q must be valid identifiers of at most 63 characters", g.User, g.Database)
	case strings.HasPrefix(g.User, "pg_") || slices.Contains([]string{"postgres", "template0", "template1"}, g.Database):
		return g, fmt.Errorf("user %q or database %q is reserved by PostgreSQL", g.User, g.Database)
	case !strings.HasPrefix(filepath.Base(path), g.Consumer+"."+g.Node+"."):
		return g, fmt.Errorf("file name does not match the grant's consumer %s and node %s: expected CONSUMER.NODE[.SERIAL].json", g.Consumer, g.Node)
	}
	return g, nil
}
