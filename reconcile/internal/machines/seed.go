package machines

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/internal/cloudjoin"
)

// maxOutput limits the bytes of a profile's output that a failed operation stores.
const maxOutput = 4000

// stopAtFirstFailure makes any command of runcmd fail cloud-init. By default, only the last one can.
const stopAtFirstFailure = `#cloud-config
merge_how: list(prepend)+dict(no_replace,recurse_list)+str()
runcmd: [set -e]
`

// joinPart is a script of its own, so that it runs after a failure of runcmd, and does not hide one. cloud-init runs scripts in
// the order of their names. The pause lets their output reach the log. The result is copied, because the user data may restart
// the machine, and cloud-init replaces it at each boot.
const joinPart = `Content-Type: text/x-shellscript
Content-Disposition: attachment; filename="zz-mesh-join"

#!/bin/sh
sleep 1
(umask 077 && tail -n 20 /var/log/cloud-init-output.log | tail -c %d >%s)
sh %s
status=$? result=/run/cloud-init/result.json copy=%s
(
  trap '' HUP TERM
  until [ -e $result ]; do sleep 0.2; done
  cp $result $copy.new && mv $copy.new $copy
) </dev/null >/dev/null 2>&1 &
exit $status
`

// seedFiles returns the files of cloud-init's NoCloud source. By itself, cloud-init could configure the wrong interface.
func seedFiles(m *machine, invitation string) map[string]string {
	return map[string]string{
		"meta-data":      fmt.Sprintf("instance-id: %s\nlocal-hostname: %q\n", m.Operation.ID, m.Name),
		"network-config": fmt.Sprintf("version: 2\nethernets:\n  boot0:\n    match: {macaddress: %q}\n    dhcp4: true\n", m.MAC),
		"user-data":      combineUserData(m.Operation.CloudInit, invitation),
	}
}

// combineUserData puts the profile first, because the other parts add to its lists. cloud-init recognises the type of a
// plain part by its first line.
func combineUserData(profile, invitation string) string {
	parts := []string{cloudjoin.WithoutCommand(invitation), fmt.Sprintf(joinPart, maxOutput, netboot.ProfileOutputFile, cloudjoin.Script, netboot.ProfileResultFile)}
	if profile != "" {
		parts = append([]string{profile, stopAtFirstFailure}, parts...)
	}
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
