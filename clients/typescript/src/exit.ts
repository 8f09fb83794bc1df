/** Each returns whether records are lost that the program has not heard of. It logs them. */
export const exitChecks = new Set<() => boolean>();

/** Set for the `exit` listeners that run after the checks. */
export let isExiting = false;

// A failure waits for the exit, because a flush may still report it, and a crash would lose the buffered records too.
process.on('exit', (code) => {
  const losses = [...exitChecks].map((check) => check());
  isExiting = true;
  if (code === 0 && losses.includes(true)) process.exitCode = 1;
});
