package process

// Shell returns the arguments that run command with cmd.exe.
func Shell(command string, _ bool) []string { return []string{"cmd.exe", "/c", command} }
