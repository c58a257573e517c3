// Package cloudinit combines user data for cloud-init and reads its result, for both virtual and bare-metal machines.
package cloudinit

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
)

// StopAtFirstFailure is a part that makes any command of runcmd fail cloud-init. By default, only the last one can.
// It must follow the parts with the commands.
const StopAtFirstFailure = `#cloud-config
merge_how: list(prepend)+dict(no_replace,recurse_list)+str()
runcmd: [set -e]
`

// Combine returns a MIME file of the parts. A part that is a MIME file itself is nested, with its headers. cloud-init recognises
// the type of any other by its first line.
func Combine(parts ...string) string {
	boundary := rand.Text()
	var text strings.Builder
	fmt.Fprintf(&text, "Content-Type: multipart/mixed; boundary=%q\nMIME-Version: 1.0\n\n", boundary)
	for _, part := range parts {
		fmt.Fprintf(&text, "--%s\n", boundary)
		if strings.HasPrefix(part, "Content-Type:") || strings.HasPrefix(part, "MIME-Version:") {
			fmt.Fprintln(&text, part)
			continue
		}
		text.WriteString("Content-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: base64\n\n")
		for line := range slices.Chunk([]byte(part), 57) {
			fmt.Fprintln(&text, base64.StdEncoding.EncodeToString(line))
		}
	}
	fmt.Fprintf(&text, "--%s--\n", boundary)
	return text.String()
}
