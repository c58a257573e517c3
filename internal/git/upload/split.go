package upload

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
)

// ErrDamaged means that an archive does not have its digest.
var ErrDamaged = errors.New("the snapshot is incomplete or damaged")

// Split calls store with each part of an archive, and then verifies its digest.
func Split(archive io.Reader, digest string, store func(position int, part []byte) error) error {
	hash := sha256.New()
	for position := range MaxBytes / PartBytes {
		part, err := io.ReadAll(io.TeeReader(io.LimitReader(archive, PartBytes), hash))
		if err != nil {
			return err
		}
		if len(part) == 0 {
			break
		}
		if err := store(position, part); err != nil {
			return err
		}
	}
	if "sha256:"+hex.EncodeToString(hash.Sum(nil)) != digest {
		return ErrDamaged
	}
	return nil
}

// Join returns a reader of an archive, which loads one part at a time. load returns [io.EOF] after the last one.
func Join(load func(position int) ([]byte, error)) io.Reader { return &partReader{load: load} }

type partReader struct {
	load func(position int) ([]byte, error)
	next int
	part bytes.Reader
}

// Read implements io.Reader.
func (r *partReader) Read(p []byte) (int, error) {
	for r.part.Len() == 0 {
		data, err := r.load(r.next)
		if err != nil {
			return 0, err
		}
		r.part.Reset(data)
		r.next++
	}
	return r.part.Read(p)
}
