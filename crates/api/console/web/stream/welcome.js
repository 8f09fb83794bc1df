// What an empty cluster shows.

import { ROOT, connection } from '../api/client.js';
import { html } from '../view.js';
import { CreateStream } from './actions.js';

export function Welcome() {
  const keys = connection.session.user ? '\nexport AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…' : '';
  // Other clients cannot use a path prefix.
  const endpoint = ROOT.pathname === '/' ? location.origin : 'NODE_URL';
  const steps = [
    ['Point the commands at this node', `export ANABRANCH_ENDPOINT=${endpoint}${keys}`],
    ['Create a stream', 'anabranch stream create greetings --shards 1'],
    ['Put a record', 'echo hello | anabranch put greetings'],
  ];
  return html`<section class="card welcome">
    <div>
      <svg viewBox="0 0 240 96" aria-hidden="true">
        <path d="M8 52h32c28 0 24 32 52 32h56c28 0 24-32 52-32h32" />
        <path d="M40 52c28 0 24-24 52-24c20 0 16 22 36 22h20c28 0 24 2 52 2" />
        <path d="M8 52h32c28 0 24-24 52-24c20 0 16-18 36-18h20c28 0 24 42 52 42h32" />
      </svg>
      <h2>Create your first stream</h2>
      <p>A stream keeps records in order, in shards that split and merge as the load changes.</p>
      <${CreateStream} />
    </div>
    <div>
      <h3>Or start in a terminal</h3>
      <ol>${steps.map(([title, command]) => html`<li>${title}<pre>${command}</pre></li>`)}</ol>
      <p class="muted">AWS SDKs and the AWS CLI work too, with <code>${endpoint}</code> as their endpoint.</p>
    </div>
  </section>`;
}
