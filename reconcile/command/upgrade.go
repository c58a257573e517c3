package command

import "time"

// Upgrade restarts the host with the currently installed binary, for example after a package upgrade.
var Upgrade = Kind{
	Name: "daemon.upgrade", Lane: LaneControl, RetrySafe: true, SelfTerminating: true, AnyProtocol: true, Timeout: 15 * time.Minute,
	Roles: []string{RoleNode}, Payload: NodeIn{},
}

// UpgradeOut holds the host version before and after the upgrade.
type UpgradeOut struct {
	Before string `json:"before"`
	After  string `json:"after"`
}
