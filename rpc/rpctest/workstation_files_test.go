package rpctest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// This file has the state files of the workstation test, and the steps that copy and restore them and the agent's directory.

// stateFile is what a user knows about a state file. The methods of a nil *stateFile do nothing.
type stateFile struct {
	path   string
	holder *job // the last job that locked the file
	// crashed are the jobs whose sessions the next job must resume or end.
	crashed []*job
}

func (f *stateFile) crashedJobs() []*job {
	if f == nil {
		return nil
	}
	return f.crashed
}

func (f *stateFile) forget() {
	if f != nil {
		f.crashed = nil
	}
}

// lockFile returns nil if another job has the lock. The new job's session is then not saved.
func (o *office) lockFile(path string, j *job) *stateFile {
	f := o.stateFiles[path]
	if f == nil {
		f = &stateFile{path: path}
		o.stateFiles[path] = f
	}
	if slices.Contains(o.alive(), f.holder) {
		return nil
	}
	f.holder = j
	return f
}

// newFile names a state file that no job has used yet.
func (o *office) newFile() via {
	o.newFiles++
	return via(fmt.Sprint("state file ", o.newFiles))
}

func (o *office) pathOf(h *host, file via) string {
	return filepath.Join(o.home, fmt.Sprintf("%s %s.json", h.id, file))
}

// savedJobs returns the running jobs whose seats are saved in a state file.
func (o *office) savedJobs() []*job {
	return slices.DeleteFunc(slices.Clone(o.running), func(j *job) bool { return j.file == nil || j.borrowed })
}

// copyFile starts a job from a copy of another job's state file.
func (o *office) copyFile(original *job, s step) {
	if s.crashes {
		o.stop(original, true)
	}
	o.startFromCopy(original, must(os.ReadFile(original.file.path)), s)
	o.note(caseCopyOfCrashed, s.crashes)
	o.note(caseCopyOfRunning, !s.crashes)

	if s.crashes {
		o.start(original.host, original.via, original.request)
	}
}

func (o *office) startFromCopy(original *job, content []byte, s step) {
	h := o.hosts[s.host]
	file := o.newFile()
	o.say("%s on %s is a copy of the file of job %d", file, h.id, original.number)
	check(os.WriteFile(o.pathOf(h, file), content, 0o600))

	j := o.start(h, file, s.after(original))
	o.require(j.session != original.session, "job %d resumes the session of job %d from a copy", j.number, original.number)
	o.requireUntouched(original, j)
}

// requireUntouched checks that a crashed job still has its seat until the expiry. The seats of running jobs are always checked.
func (o *office) requireUntouched(crashed, next *job) {
	if time.Now().Before(crashed.keptUntil) {
		_, open := o.usage.find(crashed.first)
		o.require(open, "job %d ends the session of job %d, whose state it does not own", next.number, crashed.number)
	}
}

// outdateFile backs up a job's state file, and lets the job crash and restart. Another job then starts from the backup: in the
// same place if the later run crashes too, and otherwise from a copy.
func (o *office) outdateFile(j *job, s step) {
	backup := must(os.ReadFile(j.file.path))
	o.stop(j, true)
	later := o.start(j.host, j.via, j.request)
	if later.first != j.first || later.file != j.file {
		return // the host has another name, or the user has connected elsewhere
	}

	if !s.crashes {
		o.startFromCopy(j, backup, s)
		o.note(caseOutdatedCopy, true)
		return
	}

	o.stop(later, true)
	o.say("the file of job %d is restored", j.number)
	check(os.WriteFile(j.file.path, backup, 0o600))
	j.file.forget()
	if next := o.start(j.host, j.via, s.after(j)); next.wants != later.wants { // the same job may resume the session
		o.requireUntouched(later, next)
	}
	o.note(caseRestoredFile, true)
}

// agentRecords returns the content of the agents' directory by file name, without the locks.
func (o *office) agentRecords() map[string][]byte {
	records := map[string][]byte{}
	for _, f := range must(os.ReadDir(o.agentDir())) {
		if filepath.Ext(f.Name()) == ".json" {
			records[f.Name()] = must(os.ReadFile(filepath.Join(o.agentDir(), f.Name())))
		}
	}
	return records
}

func writeRecords(dir string, records map[string][]byte) {
	for name, content := range records {
		check(os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
}

// copyAgent runs a second agent for a while, on a copy of a running agent's directory. Unless it is on the same machine, it has
// only the host's name in common, so the jobs seem to have ended.
func (o *office) copyAgent(h *host, sameMachine bool) {
	o.say("a second agent starts from a copy of the directory of %s; same machine: %v", h.id, sameMachine)
	dir := must(os.MkdirTemp(o.home, h.id))
	writeRecords(dir, o.agentRecords())
	where := h
	if !sameMachine {
		where = &host{id: "a clone", name: h.name}
	}

	second, err := o.newAgent(where, dir)
	if err != nil {
		o.require(false, "an agent does not start from a copy: %v", err)
		return
	}
	defer second.kill(&o.net)

	o.pass(3 * time.Second)
	for _, j := range o.agentJobs() {
		if h.runs(j) {
			o.require(len(second.seatsOf(j.pid)) == 0, "an agent serves the seat of job %d from a copy", j.number)
		}
	}
	o.note(caseCopiedAgent, true)
}

// outdateAgent backs up an agent's directory, lets one job end and another one start, and restarts the agent on the backup.
func (o *office) outdateAgent(ending *job, s step) {
	h := ending.host
	backup := o.agentRecords()
	o.stop(ending, false)
	unsaved := o.start(h, viaAgent, s.request)
	o.pass(3 * time.Second)

	old := h.agent
	o.killAgent(h)
	o.say("the agent's directory is restored to its state before job %d ended", ending.number)
	for name := range o.agentRecords() {
		check(os.Remove(filepath.Join(o.agentDir(), name)))
	}
	writeRecords(o.agentDir(), backup)
	unsaved.mayLose = true
	o.startAgentAfter(old, h)
	o.note(caseRestoredAgent, true)
}
