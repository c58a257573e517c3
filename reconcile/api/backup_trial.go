package api

// BackupTrial starts a run that restores a module's newest backup into scratch space, and checks it. The module is not affected.
var BackupTrial = Call[ModuleRef, BackupRun]{"backups", "trial", "mesh:backups:run", Mutation}
