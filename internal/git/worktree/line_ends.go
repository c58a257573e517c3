package worktree

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
)

// attributes holds the git attributes that decide a file's line ends. Each is "set", "unset", a value, or "".
type attributes struct{ text, eol string }

// maxTextBytes is the size above which a file is not read to convert it. No snapshot has room for such a file.
const maxTextBytes = 512 << 20

var crlf, lf = []byte("\r\n"), []byte("\n")

// normalizeLineEnds replaces CRLF in the files in which `git add` would; see gitattributes(5).
func (t *Tree) normalizeLineEnds(ctx context.Context, names []string) error {
	if t.repository == nil {
		return nil
	}
	all, err := t.repository.readAttributes(ctx, names)
	if err != nil {
		return err
	}
	autoCRLF := slices.Contains([]string{"true", "input"}, t.repository.coreSetting(ctx, "autocrlf"))
	for _, name := range names {
		a, file := all[name], t.Files[name]
		isText := a.text == "set" || (a.text == "" && (a.eol == "lf" || a.eol == "crlf"))
		mayBeText := a.text == "auto" || (a.text == "" && autoCRLF)
		if (!isText && !mayBeText) || file.Link || file.Size == 0 || file.Size > maxTextBytes {
			continue
		}
		if t.Files[name], err = t.normalizeFile(ctx, file, t.index[name].hash, isText); err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
	}
	return ctx.Err()
}

// normalizeFile converts one file. Unless isText is set, it skips a binary file, and one that has CRLF in the index.
func (t *Tree) normalizeFile(ctx context.Context, file File, indexed string, isText bool) (File, error) {
	if start, _ := file.Read(8000); len(start) == 0 || (!isText && slices.Contains(start, 0)) { // an unreadable file matters only if it is used
		return file, nil
	}
	content, err := file.Read(file.Size)
	if err != nil {
		return file, err
	}
	if !bytes.Contains(content, crlf) || (!isText && isBinary(content)) {
		return file, nil
	}
	converted := file
	converted.Size -= int64(bytes.Count(content, crlf))
	converted.Open = func() (io.ReadCloser, error) {
		content, err := file.Read(maxTextBytes)
		return io.NopCloser(bytes.NewReader(bytes.ReplaceAll(content, crlf, lf))), err
	}
	if isText || indexed == "" {
		return converted, nil
	}
	for _, unedited := range []File{converted, file} { // saves starting git for each file
		if hash, err := unedited.hashLike(indexed); hash == indexed {
			return unedited, err
		}
	}
	stored, err := t.repository.readBlob(ctx, indexed)
	if err != nil {
		return File{}, err
	}
	if bytes.Contains(stored, crlf) && !isBinary(stored) {
		return file, nil
	}
	return converted, nil
}

// isBinary applies git's test: a NUL, a CR without LF, or more than one control character in 128.
func isBinary(content []byte) bool {
	var printable, control int
	for _, c := range bytes.TrimSuffix(content, []byte{0x1a}) { // DOS ends a file with it
		switch {
		case c == 0:
			return true
		case c == '\r', c == '\n':
		case c == 0x7f, c < ' ' && c != '\b' && c != '\t' && c != '\f' && c != 0x1b:
			control++
		default:
			printable++
		}
	}
	return control > printable/128 || bytes.Count(content, []byte("\r")) > bytes.Count(content, crlf)
}
