package netboot

// InventoryCloudInit is the key of a [CloudInit] in a report's inventory.
const InventoryCloudInit = "cloud-init"

// Files that a machine which Mesh has installed writes during its first boot.
const (
	ProfileOutputFile = "/var/lib/cloud/mesh-output.log"  // the last output of the profile's user data, before the machine joins
	ProfileResultFile = "/var/lib/cloud/mesh-result.json" // cloud-init's result, when its last stage has ended
)

// CloudInit is the state of cloud-init on a node that has a [ProfileOutputFile].
type CloudInit struct {
	Finished bool     `json:"finished"`
	Errors   []string `json:"errors,omitempty"`
	Output   string   `json:"output,omitempty"` // only with errors
}
