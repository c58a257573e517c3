package api

// ModuleRemove describes the removal of a module, or the one in progress. [OperationRemove] starts it.
var ModuleRemove = Call[ModuleRemoveIn, ModuleRemoval]{"modules", "remove", "mesh:modules:remove", Mutation}

// ModuleRemoveIn selects a module to remove.
type ModuleRemoveIn struct {
	Module     string `json:"module"`
	DeleteData bool   `json:"deleteData,omitempty"` // also delete its volumes and databases
	DryRun     bool   `json:"dryRun,omitempty"`     // must be true
	// NoBackup skips the restore point, so the deletion cannot be undone.
	NoBackup bool `json:"noBackup,omitzero"`
}

// ModuleRemoval describes what a removal deletes and keeps, for display.
type ModuleRemoval struct {
	Removed    []string `json:"removed"`              // what goes
	Kept       []string `json:"kept"`                 // what stays
	HasData    bool     `json:"hasData,omitempty"`    // it has a volume or a database
	WaitingFor string   `json:"waitingFor,omitempty"` // why the removal is not complete
	// Saves is set if a restore point precedes the deletion. Otherwise it is permanent.
	Saves bool `json:"saves,omitzero"`
	// Undo is the command that brings the module back, once its data has been saved.
	Undo string `json:"undo,omitempty"`
	// RestorePoint is the ID of the point that this command restores.
	RestorePoint string `json:"restorePoint,omitempty"`
}
