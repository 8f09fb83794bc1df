//! Ships lines of files to streams, configured like the Kinesis Agent.
