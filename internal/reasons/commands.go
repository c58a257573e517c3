package reasons

// Commands lists the reasons why a command sent to a host failed.
var Commands = Group{
	"Why a host command failed",
	"`mesh logs`, `mesh restart` and similar commands with `-o json`: `commands[].reason`.",
	[]Reason{
		{"Failed", "the command ran and failed", "see the error message"},
		{"NotRunning", "the container or service is not running on the node", "mesh node show NODE"},
		{"Refused", "the node's host is configured to refuse this kind of command",
			"ask the node's owner to remove the command from \"refuse\" in the host's config.json"},
		{"Expired", "the command expired before a host started it, or the node's clock is wrong", "retry; mesh node ls shows each node's last heartbeat"},
		{"TimedOut", "the command started but exceeded its time limit", "retry with less work"},
		{"Interrupted", "the host stopped while running the command; the result is unknown", "check whether the command took effect, then retry"},
		{"ControllerUnreachable", "the host cannot connect to the controller to open a stream", "allow connections from the node to the controller's API port"},
		{"HostOutdated", "the node's host is from an earlier release, so the controller did not send the command", upgradeHost},
		{"UnknownKind", "the host is older than the controller and does not support the command", "upgrade the node's mesh-host to the controller's release"},
		{"Malformed", "the host cannot parse the command", "upgrade the node's mesh-host to the controller's release"},
		{"WrongSignature", "the command is not signed by the key that the node trusts",
			"trace the sender by the command ID in the host's log; if the mesh was reinstalled, rejoin the machine"},
		{"OtherNode", "the command was signed for another node", "trace the sender by the command ID in the host's log"},
		{"OtherRole", "the command is for agents with a different role, not for a node's host", "send it to the agent named in the message"},
		{"OldEpoch", "the command came from a control plane that has been replaced", "stop the old controller"},
	},
}
