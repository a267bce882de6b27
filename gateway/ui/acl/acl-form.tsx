/** The form for a token, policy or role. Fields that it does not show are preserved. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { parseJson } from '../api.ts';
import { CodeField } from '../components/code-field.tsx';
import { errorIfNoValue, Unread } from '../components/unread.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { type Fields, record, records, text } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { readGrants, readPolicies, readRoles } from './acl.ts';

export type AclKind = 'policy' | 'role' | 'token';

export interface AclFormProps {
  readonly kind: AclKind;
  /** The object to edit, as returned by the API. Omit it to create a new one. */
  readonly stored?: Fields;
  /** Called with the object's ID, or the accessor ID for a token. */
  readonly onSaved: (id: string) => void;
  readonly onCancel: () => void;
}

/** Fields that the form does not edit and sends back unchanged. */
const PRESERVED_FIELDS = [
  'AccessorID',
  'AuthMethod',
  'Datacenters',
  'ExpirationTime',
  'ID',
  'Local',
  'NodeIdentities',
  'SecretID',
  'TemplatedPolicies',
];

export function AclForm({ kind, stored = {}, onSaved, onCancel }: AclFormProps) {
  const { announce, call, dc } = useScope();
  const grants = readGrants(stored);
  const [draft, setDraft] = useState<Draft>({
    name: text(stored.Name),
    description: text(stored.Description),
    rules: text(stored.Rules),
    policies: grants.policies.map(({ name }) => name),
    roles: grants.roles.map(({ name }) => name),
    services: records(stored.ServiceIdentities)
      .map(({ ServiceName }) => text(ServiceName))
      .join(', '),
    ttl: '',
  });
  const [failure, setFailure] = useState<unknown>();
  const [isBusy, setBusy] = useState(false);
  const set = (part: Partial<Draft>) => setDraft({ ...draft, ...part });
  const id = text(kind === 'token' ? stored.AccessorID : stored.ID);

  const save = async (event: SubmitEvent) => {
    event.preventDefault();
    setBusy(true);
    setFailure(undefined);
    try {
      const response = await call({
        method: 'PUT',
        path: `/v1/acl/${kind}${id && `/${id}`}`,
        query: { dc },
        body: new TextEncoder().encode(JSON.stringify(bodyOf(kind, stored, draft))),
      });
      const saved = record(parseJson(response));
      announce(`Saved ${draft.name || draft.description || `the ${kind}`}`);
      onSaved(text(kind === 'token' ? saved.AccessorID : saved.ID));
    } catch (error) {
      setFailure(error);
      setBusy(false);
    }
  };
  return (
    <form class="acl-form" onSubmit={save}>
      <WriteFailure error={failure} />
      {kind !== 'token' && (
        <TextField label="Name" value={draft.name} change={(name) => set({ name })} isNeeded />
      )}
      <TextField
        label="Description"
        value={draft.description}
        change={(description) => set({ description })}
      />
      {kind === 'policy' ? (
        <div class="field">
          <label for="rules">Rules</label>
          <CodeField id="rules" text={draft.rules} change={(rules) => set({ rules })} />
        </div>
      ) : (
        <>
          <NameSelect of="policies" chosen={draft.policies} change={(policies) => set({ policies })} />
          {kind === 'token' && (
            <NameSelect of="roles" chosen={draft.roles} change={(roles) => set({ roles })} />
          )}
          <TextField
            label="Service identities, comma-separated"
            value={draft.services}
            change={(services) => set({ services })}
          />
          {kind === 'token' && id === '' && (
            <TextField
              label="Expires after, such as 8h (empty for no expiry)"
              value={draft.ttl}
              change={(ttl) => set({ ttl })}
            />
          )}
        </>
      )}
      <div class="actions">
        <button class="primary" type="submit" disabled={isBusy}>
          {id === '' ? `Create ${kind}` : 'Save'}
        </button>
        <button type="button" onClick={onCancel}>
          Cancel
        </button>
      </div>
    </form>
  );
}

interface Draft {
  readonly name: string;
  readonly description: string;
  readonly rules: string;
  readonly policies: readonly string[];
  readonly roles: readonly string[];
  readonly services: string;
  readonly ttl: string;
}

function bodyOf(kind: AclKind, stored: Fields, draft: Draft): Fields {
  const preserved = Object.fromEntries(
    PRESERVED_FIELDS.flatMap((name) => (name in stored ? [[name, stored[name]]] : [])),
  );
  const named = (names: readonly string[]) => names.map((Name) => ({ Name }));
  if (kind === 'policy')
    return { ...preserved, Name: draft.name, Description: draft.description, Rules: draft.rules };
  const identities = records(stored.ServiceIdentities);
  const services = draft.services.split(',').flatMap((name) => name.trim() || []);
  return {
    ...preserved,
    Description: draft.description,
    Policies: named(draft.policies),
    ServiceIdentities: services.map(
      (name) => identities.find(({ ServiceName }) => ServiceName === name) ?? { ServiceName: name },
    ),
    ...(kind === 'role' ? { Name: draft.name } : { Roles: named(draft.roles) }),
    ...(draft.ttl.trim() !== '' && { ExpirationTTL: draft.ttl.trim() }),
  };
}

interface TextFieldProps {
  readonly label: string;
  readonly value: string;
  readonly change: (value: string) => void;
  readonly isNeeded?: boolean;
}

function TextField({ label, value, change, isNeeded = false }: TextFieldProps) {
  return (
    <label class="field">
      {label}
      <input
        autocomplete="off"
        spellcheck={false}
        required={isNeeded}
        value={value}
        onInput={(event) => change(event.currentTarget.value)}
      />
    </label>
  );
}

interface NameSelectProps {
  readonly of: 'policies' | 'roles';
  readonly chosen: readonly string[];
  readonly change: (chosen: readonly string[]) => void;
}

/** A multi-select for policy or role names. */
function NameSelect({ of, chosen, change }: NameSelectProps): ComponentChildren {
  const { dc } = useScope();
  const known = useLive({ path: `/v1/acl/${of}`, query: { dc } }, (response) =>
    (of === 'policies' ? readPolicies : readRoles)(parseJson(response)).map(({ name }) => name),
  );
  const label = of === 'policies' ? 'Policies' : 'Roles';
  return (
    <fieldset class="field">
      <legend>{label}</legend>
      <div class="controls">
        {chosen.map((name) => (
          <button
            key={name}
            type="button"
            title={`Remove ${name}`}
            onClick={() => change(chosen.filter((each) => each !== name))}
          >
            {name} <span aria-hidden="true">✕</span>
          </button>
        ))}
        <select
          aria-label={`Add to ${of}`}
          value=""
          onChange={(event) => change([...chosen, event.currentTarget.value])}
        >
          <option value="">Add …</option>
          {(known.value ?? [])
            .filter((name) => !chosen.includes(name))
            .map((name) => (
              <option key={name}>{name}</option>
            ))}
        </select>
      </div>
      <Unread of={{ [of]: errorIfNoValue(known) }} />
    </fieldset>
  );
}
