package main

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
)

// These markers delimit the only part of the hosts file that the resolver manages.
const (
	firstLine = "# mesh: names of nodes, kept by mesh module resolver\n"
	lastLine  = "# mesh: end\n"
)

// replaceNodeEntries returns the hosts file text with its managed block replaced by entries for nodes. If
// nodes is empty, it removes the block.
func replaceNodeEntries(text string, nodes map[string]net.IP) string {
	var out strings.Builder
	inBlock := false
	for line := range strings.Lines(text) {
		switch words := strings.Fields(line); {
		case strings.TrimSpace(line)+"\n" == firstLine:
			inBlock = true
		case inBlock && strings.TrimSpace(line)+"\n" == lastLine:
			inBlock = false
		case inBlock && len(words) == 2 && strings.HasSuffix(words[1], ".mesh"):
		default: // Mesh did not write this line, so keep it. Check even inside Mesh's block, in case the end marker is missing.
			out.WriteString(line)
		}
	}
	if len(nodes) == 0 {
		return out.String()
	}
	if out.Len() > 0 && !strings.HasSuffix(out.String(), "\n") {
		out.WriteString("\n")
	}
	out.WriteString(firstLine)
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		fmt.Fprintf(&out, "%s %s.mesh\n", nodes[name], name)
	}
	out.WriteString(lastLine)
	return out.String()
}

// updateHostsFile updates the hosts file in place with a single write. A rename would fail if the file is
// bind-mounted, and would change its owner and mode.
func updateHostsFile(name string, nodes map[string]net.IP) error {
	current, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	next := []byte(replaceNodeEntries(string(current), nodes))
	if bytes.Equal(current, next) {
		return nil
	}
	file, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.WriteAt(next, 0); err != nil { // on failure, write the old content back; its disk space is already allocated
		_, restoreErr := file.WriteAt(current, 0)
		return errors.Join(fmt.Errorf("write hosts file %s: %w", name, err), restoreErr, file.Truncate(int64(len(current))))
	}
	return file.Truncate(int64(len(next)))
}
