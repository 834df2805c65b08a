// This file keeps the recordings out of the module that "go get" downloads for the SDK.
module recordings
