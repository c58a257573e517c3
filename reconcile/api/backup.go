package api

import (
	"context"
	"io"
	"time"
)

// File is a response that streams raw bytes instead of JSON. Use [Fetch] to call a method that returns one.
type File func(ctx context.Context, w io.Writer) error

// Fetcher sends a request to a controller and returns the response as a stream.
type Fetcher interface {
	Fetch(ctx context.Context, path string, body []byte) (io.ReadCloser, error)
}

// Fetch calls a method that returns a file. The file is complete if reading reaches io.EOF without an error.
func Fetch(ctx context.Context, via Fetcher, call Call[None, File]) (io.ReadCloser, error) {
	return via.Fetch(ctx, call.Path(), []byte("{}"))
}

// RecoveryKeyIn sets the public key that backups are encrypted to. An existing key is overwritten only if
// Replace is true, because earlier backups can only be decrypted with the old private key.
type RecoveryKeyIn struct {
	Recipient string `json:"recipient"`
	Replace   bool   `json:"replace,omitempty"`
}

// RecoveryKey is the public key that backups are encrypted to.
type RecoveryKey struct {
	Recipient string    `json:"recipient"`
	MadeBy    string    `json:"madeBy"`
	Made      time.Time `json:"made"`
}

// Backups describes the contents of the next backup and lists previous backups.
type Backups struct {
	Mesh    string       `json:"mesh"`
	Key     *RecoveryKey `json:"key,omitempty"`
	Held    []string     `json:"held"`    // modules whose artifacts are included in a backup
	Rebuilt []string     `json:"rebuilt"` // modules that must be rebuilt after a restore
	Backups []Backup     `json:"backups"` // newest first
}

// Backup describes a completed backup.
type Backup struct {
	ID      string    `json:"id"`
	By      string    `json:"by"`
	Written time.Time `json:"written"`
	Bytes   int64     `json:"bytes"`
}
