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

// RecoveryKeyIn sets the public key that backups are encrypted to.
type RecoveryKeyIn struct {
	Recipient string `json:"recipient"`         // age public key
	Replace   bool   `json:"replace,omitempty"` // overwrite a different key; earlier backups still need the old private key
}

// RecoveryKey is the public key that backups are encrypted to.
type RecoveryKey struct {
	Recipient string    `json:"recipient"` // age public key
	MadeBy    string    `json:"madeBy"`    // operator who set the key
	Made      time.Time `json:"made"`      // when the key was set
}

// Backups describes the contents of the next backup and lists previous backups.
type Backups struct {
	Mesh    string       `json:"mesh"`
	Key     *RecoveryKey `json:"key,omitempty"` // absent until a recovery key is set
	Held    []string     `json:"held"`          // modules whose artifacts are included in a backup
	Rebuilt []string     `json:"rebuilt"`       // modules that must be rebuilt after a restore
	Backups []Backup     `json:"backups"`       // newest first
}

// Backup describes a completed backup.
type Backup struct {
	ID      string    `json:"id"`
	By      string    `json:"by"`
	Written time.Time `json:"written"` // when the backup was written
	Bytes   int64     `json:"bytes"`   // size of the encrypted file
}
