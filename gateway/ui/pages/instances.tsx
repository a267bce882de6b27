/** The Instances section: the list, and the pages that add, edit, clone and import instances. */

import { useDenial, writingAny } from '../acl/permissions.tsx';
import { useLocalDatacenter } from '../catalog/local-datacenter.ts';
import { EmptyState, Loaded, PageHead, Unavailable } from '../components/parts.tsx';
import { InstanceForm } from '../instance-editing/form.tsx';
import { ImportPage } from '../instance-editing/import.tsx';
import { InstancePage } from '../instance-editing/instance.tsx';
import { InstanceList } from '../instance-editing/list.tsx';
import { ScrapeConfigPage } from '../instance-editing/scrape-config.tsx';
import { type PageProps, useAbsence, useScope } from '../scope.ts';

export function InstancesSection({ parts }: PageProps) {
  const { dc, href } = useScope();
  const local = useLocalDatacenter();
  return (
    <>
      {parts[0] && (
        <p class="up">
          <a href={href('instances')}>‹ Instances</a>
        </p>
      )}
      <Loaded live={local}>
        {(name) =>
          name === dc ? (
            <Subpage parts={parts} />
          ) : (
            <>
              <PageHead title="Instances" />
              <EmptyState title={`This UI manages the instances of ${name}`}>
                To change instances in {dc}, open the UI of a gateway or agent in that datacenter.
              </EmptyState>
            </>
          )
        }
      </Loaded>
    </>
  );
}

function Subpage({ parts: [page, id, node] }: PageProps) {
  const { href, query } = useScope();
  const denial = useDenial(writingAny('service'));
  const absence = useAbsence('internalDefinitions');
  if (absence !== undefined && page !== 'prometheus')
    return (
      <>
        <PageHead title="Instances" />
        <Unavailable error={absence}>
          <a href={href('services')}>Services</a> shows the instances, and the{' '}
          <a href={href('instances', 'prometheus')}>scrape configuration</a> works with any cluster.
        </Unavailable>
      </>
    );
  if (denial !== undefined && (page === 'import' || page === 'new'))
    return (
      <>
        <PageHead title={page === 'new' ? 'Add instance' : 'Import'} />
        <EmptyState title="Permission denied">{denial}</EmptyState>
      </>
    );
  if ((page === 'edit' || page === 'clone') && id)
    return <InstancePage id={id} node={node} isClone={page === 'clone'} />;
  if (page === 'import') return <ImportPage />;
  if (page === 'prometheus') return <ScrapeConfigPage />;
  if (page !== 'new') return <InstanceList />;
  return (
    <>
      <PageHead title="Add instance" />
      <InstanceForm template={{ Name: query.get('service') ?? '' }} />
    </>
  );
}
