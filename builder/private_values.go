package builder

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

// minSearchedValue excludes the values that any file may contain by chance, such as "production".
const minSearchedValue = 12

// privateValues holds the values that an artifact must not contain, by variable.
type privateValues map[string][]byte

func (r *buildRun) searchedValues() privateValues {
	values := r.privateVariables()
	maps.DeleteFunc(values, func(name string, value []byte) bool {
		return len(value) < minSearchedValue || r.access.Variables[name].Plain
	})
	return values
}

// checkBundle fails if a build script has written a value into a bundle, as bundlers do with the variables that they inline.
func (v privateValues) checkBundle(entries []archive.Entry) error {
	for _, e := range entries {
		if len(v) == 0 || e.Open == nil {
			continue
		}
		file, err := e.Open()
		if err != nil {
			return err
		}
		search := valueSearch{values: v}
		_, err = io.Copy(&search, file)
		if err = cmp.Or(err, file.Close(), search.failure(ReasonCompile, e.Name)); err != nil {
			return err
		}
	}
	return nil
}

// checkLayer fails if an uncompressed image layer contains a value, also in a file's name or a link.
func (v privateValues) checkLayer(layer io.Reader) error {
	search := valueSearch{values: v}
	files := tar.NewReader(io.TeeReader(layer, &search))
	for {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err = cmp.Or(err, search.failure(ReasonImage, "a path in the image")); err != nil {
			return err
		}
		_, err = io.CopyN(io.Discard, files, header.Size)
		if err = cmp.Or(err, search.failure(ReasonImage, "/"+header.Name)); err != nil {
			return err
		}
	}
}

// checkImageConfig fails if an image's variables, labels or history contain a value.
func (v privateValues) checkImageConfig(config []byte) error {
	var decoded any // JSON escapes some characters
	if err := json.Unmarshal(config, &decoded); err != nil {
		return err
	}
	search := valueSearch{values: v}
	_, err := fmt.Fprint(&search, decoded)
	return cmp.Or(err, search.failure(ReasonImage, "the image's configuration or history"))
}

// valueSearch looks for values in a stream.
type valueSearch struct {
	values map[string][]byte
	tail   []byte // in which a value may have started
	found  string // the name of one that occurs
}

func (s *valueSearch) Write(chunk []byte) (int, error) {
	s.tail = append(s.tail, chunk...)
	var longest int
	for name, value := range s.values {
		if longest = max(longest, len(value)); bytes.Contains(s.tail, value) {
			s.found = cmp.Or(s.found, name)
		}
	}
	s.tail = slices.Delete(s.tail, 0, max(0, len(s.tail)-longest))
	return len(chunk), nil
}

// failure returns the build's error if a value has been found.
func (s *valueSearch) failure(reason, place string) error {
	if s.found == "" {
		return nil
	}
	return fault.Failed(reason, "read it at run time instead; if it is not secret, set it with mesh config set --plain",
		"%s contains the value of the private variable %s", place, s.found)
}
