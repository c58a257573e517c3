package baremetal

import (
	"fmt"

	"github.com/mesh-control/mesh/internal/machines/cloudinit"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/internal/model/cloudjoin"
)

// maxOutput limits the bytes of a profile's output that a failed operation stores.
const maxOutput = 4000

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

// combineUserData puts the profile first, because the other parts add to its lists.
func combineUserData(profile, invitation string) string {
	parts := []string{cloudjoin.WithoutCommand(invitation), fmt.Sprintf(joinPart, maxOutput, netboot.ProfileOutputFile, cloudjoin.Script, netboot.ProfileResultFile)}
	if profile != "" {
		parts = append([]string{profile, cloudinit.StopAtFirstFailure}, parts...)
	}
	return cloudinit.Combine(parts...)
}
