// Package input reads user-supplied files with a size limit, so that a wrong path gives an
// error instead of exhausting memory.
package input

import (
	"fmt"
	"io"
	"os"
)

// TooLargeError reports input that exceeds its limit.
type TooLargeError struct {
	Name  string
	Size  int64 // 0 for a stream, whose size is unknown
	Limit int64
}

func (e *TooLargeError) Error() string {
	if e.Size == 0 {
		return fmt.Sprintf("%s: the document is too large; at most %d bytes are read", e.Name, e.Limit)
	}
	return fmt.Sprintf("%s: the document has %d bytes; at most %d are read", e.Name, e.Size, e.Limit)
}

// ReadFile returns the content of a file or pipe, or a *TooLargeError if it exceeds the limit, in bytes.
func ReadFile(name string, limit int64) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > limit {
		return nil, &TooLargeError{Name: name, Size: info.Size(), Limit: limit}
	}
	return Read(file, name, limit)
}

// Read is like [ReadFile] for a stream. The name argument identifies the stream in errors.
func Read(r io.Reader, name string, limit int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, &TooLargeError{Name: name, Limit: limit}
	}
	return data, nil
}
