package reasons

// Retention lists the reasons why `mesh registry retain` keeps an item.
var Retention = Group{
	"Why registry content is kept",
	"`mesh registry retain --plan`: the column `REASONS`. The remedy lets a later run delete the item.",
	[]Reason{
		{"declared", "a node's next, pushed, applied or previous declaration refers to it, or a pin or setting does",
			"remove the pin or setting, or push newer versions"},
		{"running", "a node reports it", "push a newer version"},
		{"current", "it belongs to a module's current manifest", "build a newer version"},
		{"recent", "it belongs to one of a module's newest manifests", "lower --keep"},
		{"genesis", "the installer built it", "none"},
		{"carried", "it was imported",
			"--carried deletes those without a tag or reference; an air-gapped installation may have no other copy"},
		{"pinned", "it is a current or former toolchain image", "none"},
		{"building", "its module is being built; the first build of an unknown source delays all modules", "wait for the build"},
		{"young", "it is within the grace period", "wait, or lower --grace"},
	},
}
