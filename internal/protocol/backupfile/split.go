package backupfile

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"
	"time"
)

// A split backup is the form for a backup target, which encrypts what it stores. After splitMagic it is a tar stream: first a
// backup file in entries named encryptedName, and then the entries that hold no secrets. The target stores those only once if they
// do not change, whereas no two backup files share a byte.
const (
	splitMagic    = "mesh-split-backup/1\n"
	encryptedName = "encrypted"
)

// CreateSplit is like [Create], but the entries after [Writer.EndSecrets] are not encrypted. [Join] turns the result into a backup file.
func CreateSplit(w io.Writer, recipient string, at time.Time) (*Writer, error) {
	file := &countingWriter{Writer: w}
	if _, err := io.WriteString(file, splitMagic); err != nil {
		return nil, err
	}
	outer := &Writer{entries: tar.NewWriter(file), contents: &Contents{}}
	encrypted := outer.Parts(encryptedName)
	a, err := Create(encrypted, recipient, at)
	if err != nil {
		return nil, err
	}
	a.file = file
	a.split = encrypted
	return a, nil
}

// EndSecrets ends the encrypted part of a split backup, and must precede its [Writer.Close]. It has no effect on a backup file.
func (a *Writer) EndSecrets() error {
	if a.split == nil {
		return nil
	}
	if err := a.endEncryption(); err != nil {
		return err
	}
	if err := a.split.Close(); err != nil {
		return err
	}
	a.entries = a.split.to.entries
	a.modTime = time.Time{} // unchanged entries must have unchanged bytes
	return nil
}

// Join writes a split backup to w as a backup file. Anything else is copied as it is, because earlier releases stored the file.
func Join(w io.Writer, stored io.Reader, key Key) error {
	buffered := bufio.NewReader(stored)
	if head, _ := buffered.Peek(len(splitMagic)); string(head) != splitMagic { // the copy reports a failed read
		_, err := io.Copy(w, buffered)
		return err
	}
	if _, err := buffered.Discard(len(splitMagic)); err != nil {
		return err
	}
	outer := &Reader{entries: tar.NewReader(buffered)}
	name, _, err := outer.Next()
	if err != nil {
		return err
	}
	if name != encryptedName {
		return ErrNoBackup
	}
	inner, err := Open(outer.Joined(encryptedName), key)
	if err != nil {
		return err
	}
	defer inner.Close()
	file, err := Create(w, key.Recipient(), time.Now())
	if err != nil {
		return err
	}
	if err := file.addAll(inner); err != nil {
		return err
	}
	if err := file.addAll(outer); err != nil {
		return err
	}
	return file.Close()
}

// addAll copies the remaining entries of r.
func (a *Writer) addAll(r *Reader) error {
	for {
		name, size, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the stored backup: %w", err)
		}
		if err := a.Add(name, size, r); err != nil {
			return err
		}
	}
}
