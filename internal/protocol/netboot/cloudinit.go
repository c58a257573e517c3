package netboot

// InventoryCloudInit is the key of a [CloudInit] in a report's inventory.
const InventoryCloudInit = "cloud-init"

// ProfileOutputFile has the last output of a profile's user data. A machine writes it just before it joins, so it exists
// only during the first boot of a machine that Mesh has installed.
const ProfileOutputFile = "/run/mesh-profile.log"

// CloudInit is the state of cloud-init on a node that has a [ProfileOutputFile].
type CloudInit struct {
	Finished bool     `json:"finished"`
	Errors   []string `json:"errors,omitempty"`
	Output   string   `json:"output,omitempty"` // only with errors
}
