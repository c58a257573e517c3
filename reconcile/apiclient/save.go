package apiclient

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/input"
)

// WithContextPath makes the client record in the context file at path which controllers the mesh has, so that a later
// command can start while the first one is down. It returns the client. Call it before the first request.
func (c *Client) WithContextPath(path string) *Client {
	c.contextPath = path
	return c
}

// saveAddresses atomically replaces one field of a context file, and keeps fields that this version does not know.
func saveAddresses(path, addresses string) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Mode().Perm()&0o200 == 0 || !ownedByCaller(info) {
		return errors.New("not a writable file of this user")
	}
	text, err := input.ReadFile(path, 1<<20)
	if err != nil {
		return err
	}
	fields := map[string]any{}
	if err := json.Unmarshal(text, &fields); err != nil || fields == nil {
		return errors.New("not a context file")
	}
	fields["addresses"] = addresses
	temp, err := os.CreateTemp(filepath.Dir(path), ".context-*")
	if err != nil {
		return err
	}
	defer os.Remove(temp.Name())
	encoder := json.NewEncoder(temp)
	encoder.SetIndent("", "  ")
	if err := errors.Join(encoder.Encode(fields), temp.Sync(), temp.Close()); err != nil {
		return err
	}
	return os.Rename(temp.Name(), path)
}
